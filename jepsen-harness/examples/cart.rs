//! One shopping cart in two tables of a real three-node cluster, during a network partition.
//!
//! `cargo run -p jepsen-harness --example cart [-- PATH-OF-RINGLEADER]`
//!
//! The table with siblings keeps both sides' additions, and the application merges them by union. The
//! last-write-wins table drops one addition, although it was acknowledged.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use jepsen_harness::cluster::{Access, Cluster, Injection, Make, Network, Reads, Setup};
use jepsen_harness::command;
use jepsen_harness::proxy::Condition;
use ringleader_client::Outcome;
use ringleader_client::kv::{KvClient, Options, Settings};

const TABLES: [&str; 2] = ["siblings", "last-write-wins"];
const CART: &[u8] = b"alice";

fn done<T: std::fmt::Debug>(outcome: Outcome<T>) -> Result<T> {
    let Outcome::Ok(value) = outcome else { bail!("a request failed: {outcome:?}") };
    Ok(value)
}

fn client(node: SocketAddr) -> KvClient {
    KvClient::new(node, Duration::from_secs(30))
}

/// The union of the siblings, each a list of items.
fn union(siblings: &[Vec<u8>]) -> BTreeSet<String> {
    let items = siblings.iter().flat_map(|cart| cart.split(|byte| *byte == b','));
    items.map(|item| String::from_utf8_lossy(item).into_owned()).collect()
}

/// Reads the cart, adds an item, and writes the cart back with the context of the read.
async fn add(node: SocketAddr, table: &str, item: &str, options: Options) -> Result<()> {
    let mut client = client(node);
    let read = done(client.get(table, CART, &options).await)?;
    let mut cart = union(&read.values);
    cart.insert(item.to_owned());
    let value = Vec::from_iter(cart).join(",");
    done(client.put(table, CART, value.as_bytes(), &options.context(&read.context)).await)?;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let server = std::env::args_os().nth(1).map(Into::into);
    let (server, _) = command::programs(server.as_ref(), &[]).map_err(|failure| failure.error)?;
    let directory = tempfile::tempdir()?;
    let cluster = Cluster::start(&Setup {
        network: Network::Loopback,
        make: Make::Ringleader,
        server,
        directory: directory.path().to_owned(),
        access: Access::Direct,
        injection: Injection::Off,
        reads: Reads::ReadIndex,
    })
    .await?;
    let nodes = cluster.apis();
    for table in TABLES {
        done(client(nodes[0]).create_table(table, &Settings::new(table, 3, 2, 2)).await)?;
        add(nodes[0], table, "bread", Options::default().w(3)).await?;
    }
    println!("The cart holds bread. The network now cuts node 0 off from nodes 1 and 2.");

    cluster
        .links()
        .impose(Condition { cut: true, ..Condition::default() }, |from, to| from == 0 || to == 0);
    for (node, item) in [(0, "milk"), (1, "eggs")] {
        for table in TABLES {
            add(nodes[node], table, item, Options::default().r(1).w(1).sloppy()).await?;
        }
        println!("Node {node} acknowledges the addition of {item} in both tables.");
    }
    cluster.heal_links();
    cluster.settled(Duration::from_secs(30)).await?;
    println!("The partition heals.\n");

    let mut carts = Vec::new();
    for table in TABLES {
        let read = done(client(nodes[2]).get(table, CART, &Options::default().r(3)).await)?;
        let values: Vec<_> = read.values.iter().map(|it| String::from_utf8_lossy(it)).collect();
        let cart = union(&read.values);
        println!("{table:15}  returns {values:?}, so the cart is {cart:?}");
        carts.push(cart);
    }
    let lost: Vec<_> = carts[0].difference(&carts[1]).collect();
    println!("\nLast-write-wins lost {lost:?}.");
    ensure!(carts[0].len() == 3, "the table with siblings lost an item");
    cluster.stop().await
}
