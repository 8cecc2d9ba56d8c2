//! Which layer answers a call: admission control if it is on, and otherwise the service itself.

use super::guard;
use super::output::{Content, Output};
use super::state::{Context, Server};
use crate::router::Consistency;
use crate::service::{self, Stored};
use ringleader_api::{Answer, ApiError, Call, ErrorKind, Request};
use ringleader_item::{Get, ReturnCapacity};
use ringleader_table::request::Operation;

impl Server {
    /// Authorizes and executes a call that came over HTTP.
    pub(super) async fn run(&self, call: Call, context: Context<'_>) -> Result<Output, ApiError> {
        self.check_open()?;
        // The futures of the general paths are large, and most requests on one item need neither.
        if !guard::passes_at_once(&call, context) {
            return Box::pin(self.guarded(call, context)).await;
        }
        let (operation, answer): (_, fn(_) -> _) = match (call, self.admission.is_some()) {
            (Call::Request(Request::GetItem(get)), _) if let Some(stored) = self.stored(&get) => {
                return Ok(Content::Stored(stored).into());
            }
            (Call::Request(Request::PutItem(it)), false) => (Operation::Put(it), Answer::PutItem),
            (Call::Request(Request::UpdateItem(it)), false) => {
                (Operation::Update(it), Answer::UpdateItem)
            }
            (Call::Request(Request::DeleteItem(it)), false) => {
                (Operation::Delete(it), Answer::DeleteItem)
            }
            (call, _) => return Box::pin(self.call(call, context)).await,
        };
        let written = service::written(Box::pin(self.service.router.write_item(operation)).await?)?;
        Ok(Content::Answer(answer(written)).into())
    }

    /// The stored form of an item. `None` if the read asks for more or less than the item, or has to wait.
    pub(super) fn stored(&self, get: &Get) -> Option<Stored> {
        if get.projection.is_some() || get.capacity != ReturnCapacity::None {
            return None;
        }
        match &self.admission {
            Some(admission) => admission.read_at_once(get, || self.service.stored(get)),
            None => self.service.stored(get),
        }
    }

    pub(super) async fn answer_call(
        &self,
        call: Call,
        context: Context<'_>,
    ) -> Result<Content, ApiError> {
        let Call::Request(request) = call else {
            // On the heap, so that the future of a request on items stays small.
            return Box::pin(self.answer_uncommon(call, context)).await.map(Content::Json);
        };
        if matches!(request, Request::DescribeTable(_) | Request::DeleteTable(_)) {
            return Box::pin(self.answer_uncommon(Call::Request(request), context))
                .await
                .map(Content::Json);
        }
        self.execute(request).await.map(Content::Answer)
    }

    /// Executes a request whose answer is no description of a table.
    pub(super) async fn execute(&self, request: Request) -> Result<Answer, ApiError> {
        match &self.admission {
            Some(admission) => Box::pin(admission.execute(request)).await,
            None => self.service.execute(request).await,
        }
    }

    async fn answer_uncommon(&self, call: Call, context: Context<'_>) -> Result<Vec<u8>, ApiError> {
        let (service, admission) = (&*self.service, self.admission.as_ref());
        match call {
            Call::CreateTable(table) => match admission {
                Some(admission) => admission.create_table(*table, context.invocation).await,
                None => service.create_table(*table, context.invocation).await,
            },
            Call::UpdateTable(change) => {
                service.check_billing_mode(&change).await?;
                match admission {
                    Some(admission) => admission.update_table(&change).await,
                    None => service.update_table(&change).await,
                }
            }
            Call::Request(Request::DeleteTable(name)) => {
                let answer = match admission {
                    Some(admission) => admission.delete_table(&name).await,
                    None => service.delete_table(&name).await,
                }?;
                self.backups.await_deletion(&name).await;
                Ok(answer)
            }
            Call::Request(Request::DescribeTable(name)) => service.describe_table(&name).await,
            Call::Replicas(updates) => Box::pin(self.global.update_replicas(&updates)).await,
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
                if let Some(body) = request.backup_body()
                    && let Some(answer) = self.backups.answer(request.operation(), body).await
                {
                    return answer;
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
