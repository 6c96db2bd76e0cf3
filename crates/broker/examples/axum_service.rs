//! A service with axum, a producer and a worker loop. It takes orders over HTTP, and writes an invoice for each.
//!
//! ```text
//! cargo run -p headwater-broker --example axum_service -- localhost:9092 127.0.0.1:8080
//! curl -d tea http://127.0.0.1:8080/orders/alice     # the topic `invoices` gets "tea: 300 cents"
//! curl -d soup http://127.0.0.1:8080/orders/bob      # goes to the topic `orders-dead`
//! curl http://127.0.0.1:8080/metrics
//! ```
//!
//! At SIGTERM or Ctrl-C it finishes its requests and handlers, and commits. So a restart repeats no invoice, but a crash
//! may. The service needs only the clients, and `tests/embedded/examples.rs` tests it on the embedded broker.

#![allow(clippy::print_stdout, reason = "a program for a terminal")]

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use headwater_consumer::{Consumer, ConsumerConfig, JobError, OffsetReset, WorkOptions};
use headwater_producer::{Producer, ProducerConfig, Record};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::error::Error;
use std::pin::pin;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower_service::Service;

const CONCURRENCY: usize = 16;

/// The time that requests and handlers get at shutdown, and the time that the producer gets after them. Together they
/// stay below Kubernetes' grace period of 30 s.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let bootstrap = arguments.next().unwrap_or_else(|| "localhost:9092".to_owned());
    let listen = arguments.next().unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let listener = TcpListener::bind(listen).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    println!("http://{}/orders/CUSTOMER", listener.local_addr()?);
    let shutdown = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    run(&bootstrap, listener, shutdown).await
}

/// Runs the service until `shutdown` completes, or the server or the worker fails.
pub(crate) async fn run(
    bootstrap: &str,
    listener: TcpListener,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Box<dyn Error>> {
    let producer = Producer::new(ProducerConfig::new(bootstrap))?;
    let config = ConsumerConfig::new(bootstrap)?.group("billing");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest))?;
    consumer.subscribe(["orders"])?;

    let meter = consumer.meter();
    let metrics = async move |State(producer): State<Producer>| {
        format!("{}{}", producer.metrics(), meter.metrics())
    };
    let router = Router::new()
        .route("/orders/{customer}", post(place_order))
        .route("/metrics", get(metrics))
        .with_state(producer.clone());

    let options = WorkOptions::new(CONCURRENCY)
        .dead_letter_topic(producer.clone(), "orders-dead")
        .shutdown_timeout(DRAIN_TIMEOUT);
    let invoices = producer.clone();
    let handler = move |order| bill(invoices.clone(), order);

    // The signal stops both parts, and so does the end of either.
    let stop = Stop::default();
    let (served, worked, ()) = tokio::join!(
        stop.after(serve(listener, router, &stop)),
        stop.after(consumer.work(options, handler, stop.requested())),
        stop.after(async {
            tokio::select! {
                () = shutdown => {}
                () = stop.requested() => {}
            }
        }),
    );
    // The producer stops last, because requests and handlers send through it.
    let flushed = producer.shutdown(FLUSH_TIMEOUT).await;
    worked?;
    served?;
    Ok(flushed?)
}

/// Responds once the brokers have stored the order. The key keeps each customer's orders in sequence.
async fn place_order(
    State(producer): State<Producer>,
    Path(customer): Path<String>,
    item: String,
) -> Result<StatusCode, (StatusCode, String)> {
    let order = Record::to("orders").key(&customer).value(&item);
    match async { producer.send(order).await?.await }.await {
        Ok(_) => Ok(StatusCode::ACCEPTED),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

/// Writes an order's invoice. A rejected order goes to the dead letter topic at once, and `?` retries it first.
async fn bill(producer: Producer, order: headwater_consumer::Record) -> Result<(), JobError> {
    let customer: &str = order.key_as().map_err(JobError::reject)?;
    let item: &str = order.value_as().map_err(JobError::reject)?;
    let cents = match item {
        "tea" => 300,
        "coffee" => 400,
        _ => return Err(JobError::reject("the item has no price")),
    };
    let invoice = format!("{item}: {cents} cents");
    // Wait for the delivery, because the order's offset may be committed as soon as this returns.
    producer.send(Record::to("invoices").key(customer).value(&invoice)).await?.await?;
    Ok(())
}

/// With axum's default features, `axum::serve(listener, router).with_graceful_shutdown(..)` replaces this function.
async fn serve(listener: TcpListener, router: Router, stop: &Stop) -> std::io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            Some(_) = connections.join_next() => continue,
            () = stop.requested() => break,
        };
        let (router, stop) = (router.clone(), stop.clone());
        let service = service_fn(move |request| router.clone().call(request));
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(stream), service);
        connections.spawn(async move {
            let mut connection = pin!(connection);
            tokio::select! {
                ended = connection.as_mut() => return ended,
                () = stop.requested() => connection.as_mut().graceful_shutdown(),
            }
            connection.await
        });
    }
    drop(listener);
    tokio::time::timeout(DRAIN_TIMEOUT, connections.join_all()).await?;
    Ok(())
}

/// Tells all parts of the service to stop.
#[derive(Clone, Default)]
struct Stop(watch::Sender<bool>);

impl Stop {
    async fn after<T>(&self, part: impl Future<Output = T>) -> T {
        let outcome = part.await;
        self.0.send_replace(true);
        outcome
    }

    async fn requested(&self) {
        // This cannot fail, because `self` is a sender.
        let _ = self.0.subscribe().wait_for(|&is_requested| is_requested).await;
    }
}
