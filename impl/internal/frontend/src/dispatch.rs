//! Dispatches a call to the layer that answers it: the cache and admission control if they are
//! enabled, and otherwise the service directly.

use super::output::Content;
use super::state::{Context, Server};
use ringleader_access::Caller;
use ringleader_admission as admission;
use ringleader_api::{ApiAnswer, ApiError, Call, ErrorKind, Request};
use ringleader_cluster::router::Consistency;

impl Server {
    pub(super) async fn answer_call(
        &self,
        call: Call,
        context: Context<'_>,
    ) -> Result<Content, ApiError> {
        let Call::Request(request) = call else {
            // Box this future, so that the future of an item request stays small.
            return Box::pin(self.answer_uncommon(call, context)).await.map(Content::Json);
        };
        if matches!(request, Request::DescribeTable(_) | Request::DeleteTable(_)) {
            return Box::pin(self.answer_uncommon(Call::Request(request), context))
                .await
                .map(Content::Json);
        }
        if let Request::UpdateTimeToLive(update) = &request {
            Box::pin(self.global.authorize_expiry(&update.table, context.caller.asker()?)).await?;
        }
        self.execute(request, context.caller).await.map(Content::from)
    }

    /// Executes a request whose response is not a table description.
    pub(super) async fn execute(
        &self,
        request: Request,
        caller: &Caller,
    ) -> Result<ApiAnswer, ApiError> {
        if self.cache.is_some() || caller.session.is_some() {
            return Box::pin(self.execute_tracked(request, caller)).await;
        }
        admission::execute(self.admission.as_ref(), &self.service, &self.service.router, request)
            .await
    }

    /// Executes a request whose effects the cache or a session must track.
    async fn execute_tracked(
        &self,
        request: Request,
        caller: &Caller,
    ) -> Result<ApiAnswer, ApiError> {
        let (items, service) = (caller.items_of(&request), &*self.service);
        let answer = if let Some(cache) = &self.cache {
            cache.execute(request, caller, &items).await
        } else {
            let router = caller
                .session
                .as_ref()
                .map_or_else(|| service.router.clone(), |it| service.router.tracking(it));
            admission::execute(self.admission.as_ref(), service, &router, request).await
        };
        // A failed condition also reveals something about the item, so it counts for the session.
        let was_evaluated = answer.as_ref().err().is_none_or(|it| {
            matches!(it.kind(), ErrorKind::ConditionalCheckFailed | ErrorKind::TransactionCanceled)
        });
        if let Some(session) =
            caller.session.as_ref().filter(|_| was_evaluated && !items.is_empty())
        {
            service.router.locate(session, &items).await;
        }
        answer
    }

    async fn answer_uncommon(&self, call: Call, context: Context<'_>) -> Result<Vec<u8>, ApiError> {
        let (service, admission) = (&*self.service, self.admission.as_ref());
        match call {
            Call::CreateTable(table) => match admission {
                Some(admission) => admission.create_table(*table, context.invocation).await,
                None => service.create_table(*table, context.invocation).await,
            },
            Call::UpdateTable(mut change) => {
                service.check_billing_mode(&change).await?;
                service.keep_key_types(&mut change).await?;
                Box::pin(self.global.check_change(&change)).await?;
                match admission {
                    Some(admission) => admission.update_table(&change).await,
                    None => service.update_table(&change).await,
                }
            }
            Call::Request(Request::DeleteTable(name)) => {
                Box::pin(self.keep_denials(&name)).await?;
                let answer = match admission {
                    Some(admission) => admission.delete_table(&name).await,
                    None => service.delete_table(&name).await,
                }?;
                self.backups.await_deletion(&name).await;
                Ok(answer)
            }
            Call::Request(Request::DescribeTable(name)) => service.describe_table(&name).await,
            Call::Replicas(updates) => {
                context.caller.check_replica_denials(&updates).await?;
                Box::pin(self.global.update_replicas(&updates, context.caller.asker()?)).await
            }
            Call::LegacyUpdate(update) => {
                let answer = self.answer_call(Request::UpdateItem(update).into(), context).await;
                answer.map_err(ApiError::of_legacy_update)?.into_json().await
            }
            Call::Statements(statements) => {
                self.answer_statements(*statements, context.caller).await
            }
            Call::Streams(request) => service.answer_streams(*request).await,
            Call::Feature(request) => {
                if let Some((name, policy)) = request.table().zip(request.policy()) {
                    let answer =
                        context.caller.answer_resource_policy(&request, name, policy).await?;
                    return Ok(answer.to_string().into_bytes());
                }
                if let Some((admission, request)) = admission.zip(request.insights()) {
                    return admission.insights(&request).await;
                }
                if let Some(body) = request.backup_body() {
                    return self.backups.answer(request.operation(), body).await;
                }
                let table = match request.table() {
                    Some(name) => service.table(name, Consistency::Strong).await.map(Some),
                    None => Ok(None),
                };
                let table = table.map(|table| table.map(|table| table.report.description));
                request.answer(table.as_ref().map(Option::as_ref).map_err(Clone::clone))
            }
            Call::InAccount { account, call } if account == service.place.account => {
                self.answer_call(*call, context).await?.into_json().await
            }
            Call::InAccount { account, .. } => {
                let ours = &service.place.account;
                let message = format!(
                    "Access is denied: the resource is in account {account}, not in {ours}"
                );
                Err(ApiError::new(ErrorKind::AccessDenied, message))
            }
            Call::Invalid { operation, table, error } => {
                let found = service.table(&table, Consistency::Strong).await;
                found
                    .map_err(|it| if operation == "Query" { it } else { it.of_table() })
                    .and(Err(error))
            }
            Call::Request(_) | _ => Err(ApiError::not_supported(call.operation())),
        }
    }
}
