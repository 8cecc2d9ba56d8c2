//! `PartiQL` on this server. A statement is authorized as the request that it is compiled to.

use super::state::Server;
use ringleader_access::Caller;
use ringleader_access::need::{self, Need};
use ringleader_api::partiql::{Backend, Named, Statements};
use ringleader_api::{ApiAnswer, ApiError, Request};
use ringleader_cluster::router::Consistency;
use ringleader_item::{IndexName, TableDetails, TableName};
use ringleader_system::workers;

struct Guarded<'a> {
    server: &'a Server,
    caller: &'a Caller,
    actions: Vec<(&'static str, TableName, Option<IndexName>)>,
}

impl Server {
    pub(super) async fn answer_statements(
        &self,
        statements: Statements,
        caller: &Caller,
    ) -> Result<Vec<u8>, ApiError> {
        let backend = Guarded { server: self, caller, actions: statements.actions() };
        statements.execute(&backend).await
    }
}

impl Backend for Guarded<'_> {
    async fn table(&self, name: &TableName, consistent: bool) -> Result<TableDetails, ApiError> {
        // Compilation errors reveal the table's schema, so the caller must be allowed at least one
        // of its statements on this table.
        let mut authorized = Ok(());
        for (action, _, index) in self.actions.iter().filter(|it| it.1 == *name) {
            authorized =
                self.caller.authorize(&[Need::of_statement(action, name, index.as_ref())]).await;
            if !authorized
                .as_ref()
                .is_err_and(|it| it.kind() == ringleader_api::ErrorKind::AccessDenied)
            {
                break;
            }
        }
        authorized?;
        // Ask for at least a fresh description, because a follower may not know yet about an index
        // that the client has seen.
        let consistency = if consistent { Consistency::Strong } else { Consistency::Fresh };
        self.server.service.table_from_any_group(name, consistency).await
    }

    async fn execute(&self, request: Request) -> Result<ApiAnswer, ApiError> {
        self.select(request, &[]).await
    }

    async fn select(&self, request: Request, named: &[Named]) -> Result<ApiAnswer, ApiError> {
        self.caller.authorize(&need::of_statements(&request, named)).await?;
        // Yield between reads, because one request may run dozens of them and must not monopolize
        // the thread.
        tokio::task::yield_now().await;
        self.server.execute(request, self.caller).await
    }

    async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        workers::run(bytes, work).await
    }
}
