//! The programs that tasks run. Transactions, recovery and index feeds call the same functions as
//! the server.

use crate::group::Request;
use crate::router::{Error, Router};
use crate::schema::{self, HOME};
use ringleader_group_state::routed::routing::Routing;
use ringleader_group_state::routed::{self, Ended, Leader, Transaction};
use ringleader_item::{Get, TableId, TableName, TransactGet, TransactWrite};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::resend::{Delivery, Failure, Next};
use ringleader_protocols::transaction::TransactionId;
use ringleader_table::changes::{self, Batch, Work};
use ringleader_table::partition::{self, Child, Schema, SchemaChange};
use ringleader_table::request::{Command, Found, Operation, Read, Session, TableAnswer};
use ringleader_table::two_phase::Unfinished;

/// Enough redirects to get from a deleted table to the home group, and from there past two splits.
const REDIRECTS_MAX: u8 = 4;

#[derive(Clone, Debug)]
pub(crate) enum Program {
    /// One request to one group.
    Send(GroupId, Request),
    /// A command for the owner of a token.
    Write(TableName, Token, Operation),
    /// A command for the owner of a token, in a session with this id. It is resent after a timeout,
    /// by the rules of [`Delivery`].
    Resend(u128, TableName, Token, Operation),
    /// A strong read.
    Get(Get),
    Coordinate(TransactionId, TransactWrite, Vec<Schema>),
    ReadTransaction {
        gets: TransactGet,
        attempts: u8,
    },
    Recover(GroupId, TransactionId, Unfinished),
    Feed(GroupId, Box<Work>),
    /// Sends a schema to every partition, and confirms it in the home group.
    SendSchema(Box<SchemaChange>, Vec<Child>),
}

/// The result that a client receives.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    Ended(Ended),
    /// The numbers in the items that the client read.
    Values(Vec<u8>),
    Failed(Error),
}

impl Program {
    pub(crate) fn retries_max(&self) -> u8 {
        if let Self::ReadTransaction { attempts, .. } = self { attempts - 1 } else { REDIRECTS_MAX }
    }

    /// Returns whether the program's requests may time out.
    pub(crate) fn is_fallible(&self) -> bool {
        !matches!(self, Self::Send(..) | Self::Write(..) | Self::Get(_) | Self::SendSchema(..))
    }

    pub(crate) async fn run(&self, router: &Router, report: impl Fn(Outcome)) {
        match self {
            Self::Send(group, request) => drop(router.call(*group, request.clone()).await),
            Self::Write(table, token, operation) => {
                drop(router.write_at((table, None, *token), operation).await);
            }
            Self::Resend(id, table, token, operation) => {
                let mut command = Command::new(operation.clone(), schema::NOW_UNIX_MS);
                for sequence in 1..=REDIRECTS_MAX {
                    command.session = Some(Session::new(*id, sequence.into()));
                    if !is_redirected(router, router.owner(table, None, *token), &command).await {
                        break;
                    }
                }
            }
            Self::Get(get) => {
                let target = (&get.table, schema::token(&get.key));
                if let Ok(Found::Item { item, .. }) =
                    router.read_at(target, &Read::Item(get.clone())).await
                {
                    report(Outcome::Values(vec![schema::number_in(item.as_ref())]));
                }
            }
            Self::Coordinate(id, write, schemas) => {
                let begun = Transaction::begin(*id, write, schema::FINGERPRINT, schemas);
                let mut transaction = begun.unwrap();
                let ended = transaction.run(router, write).await;
                report(ended.map_or_else(Outcome::Failed, Outcome::Ended));
                transaction.forget(router).await;
            }
            Self::ReadTransaction { gets, .. } => {
                report(match routed::read_in_two_rounds(router, gets).await {
                    Ok((items, _)) => Outcome::Values(
                        items.iter().map(|item| schema::number_in(item.as_ref())).collect(),
                    ),
                    Err(error) => Outcome::Failed(error),
                });
            }
            Self::Recover(group, id, unfinished) => {
                routed::recover(router, *group, [(*id, unfinished.clone())].into()).await;
            }
            Self::Feed(group, work) => {
                let leader = Partition(router, *group);
                drop(routed::feed_indexes(router, &leader, Work::clone(work)).await);
            }
            Self::SendSchema(change, children) => {
                send_schema(router, change, children.clone()).await;
            }
        }
    }
}

/// Resends a command until its group answers. Returns whether the answer is a redirect.
async fn is_redirected(router: &Router, group: GroupId, command: &Command) -> bool {
    let mut delivery = Delivery::default();
    loop {
        match router.send(group, Request::Write(command.clone())).await {
            Ok(answer) => return answer.is_none(),
            Err(Error::Failed(_)) if delivery.after(Failure::Unknown) == Next::Resend => {}
            Err(_) => return false,
        }
    }
}

async fn send_schema(router: &Router, change: &SchemaChange, mut waiting: Vec<Child>) {
    while let Some(child) = waiting.pop() {
        let operation = partition::Operation::SetSchema(Box::new(change.clone()));
        let Ok(Some(TableAnswer::Partition(partition::PartitionAnswer::SchemaSet(children)))) =
            router.write(child.group, operation.into()).await
        else {
            return;
        };
        waiting.extend(children);
    }
    let (table, version) = (change.table, change.version);
    drop(router.write(HOME, partition::Operation::ConfirmSchema { table, version }.into()).await);
}

/// The leader of a table partition.
struct Partition<'r>(&'r Router, GroupId);

#[expect(clippy::unused_async_trait_impl, reason = "the work must wait for the first poll")]
impl Leader<Router> for Partition<'_> {
    async fn propose(&self, operation: changes::Operation) -> Result<(), Error> {
        self.0.write(self.1, Operation::Changes(operation)).await.map(drop)
    }

    async fn read_log(
        &self,
        (table, _): (&TableName, TableId),
        token: Token,
        read: changes::Read,
    ) -> Result<changes::Found, Error> {
        let found = self.0.read_at((table, token), &Read::Changes(read)).await?;
        let Found::Changes(found) = found else { panic!("{found:?}") };
        Ok(found)
    }

    async fn deliveries(&self, batch: Batch) -> Vec<changes::Delivery> {
        batch.into_deliveries()
    }
}
