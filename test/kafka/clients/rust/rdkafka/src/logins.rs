//! Clients that log in over TLS: the wrong ones, and the right one for longer than a session lasts.

use std::env;
use std::sync::mpsc::{channel, Sender};
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::ClientContext;

use crate::client::config;
use crate::records::{base_time, codec_record, Checker};
use crate::{ask, failed, given, Done, Suite};

const AT_ONCE: Duration = Duration::from_secs(30); // that a client may take to tell that it is not let in, on a busy machine
const BATCH: usize = 10; // records

/// How a client logs in over TLS.
#[derive(Clone)]
pub struct Login {
    pub mechanism: String,
    pub username: String,
    pub password: String,
    pub ca: String,
}

impl Login {
    /// What the runner has given; none in a run without TLS.
    pub fn given() -> Option<Login> {
        let mechanism = env::var("SASL_MECHANISM").ok()?;
        Some(Login { mechanism, username: given("SASL_USERNAME"), password: given("SASL_PASSWORD"), ca: given("SSL_CA") })
    }
}

/// Hands on the client's errors: calls end with a timeout alone.
struct Errors(Sender<(KafkaError, String)>);

impl ClientContext for Errors {
    fn error(&self, error: KafkaError, reason: &str) {
        let _ = self.0.send((error, reason.to_string()));
    }
}

impl ConsumerContext for Errors {}

pub fn wrong_password(s: &Suite) -> Done<String> {
    refused(s, Login { password: "wrong".to_string(), ..Login::given().expect("a login") }, RDKafkaErrorCode::Authentication)
}

pub fn foreign_authority(s: &Suite) -> Done<String> {
    refused(s, Login { ca: given("SSL_FOREIGN_CA"), ..Login::given().expect("a login") }, RDKafkaErrorCode::SSL)
}

/// Connects with a wrong setting: the client must tell at once that it is not let in, and why.
fn refused(s: &Suite, wrong: Login, why: RDKafkaErrorCode) -> Done<String> {
    let (errors, told) = channel();
    let c: BaseConsumer<Errors> = config(&given("BOOTSTRAP"), &s.prefix, Some(&wrong)).create_with_context(Errors(errors))?;
    let end = Instant::now() + AT_ONCE;
    let mut last = None;
    while Instant::now() < end {
        c.poll(Duration::from_millis(100)); // which calls back
        for (error, reason) in told.try_iter() {
            if error.rdkafka_error_code() == Some(why) {
                eprintln!("not let in: {reason}");
                return Ok(String::new());
            }
            last = Some(reason);
        }
    }
    failed(format!("the client does not tell why it is not let in, but {last:?}"))
}

/// Sends records and reads them, a few at a time, while the runner replaces all nodes' certificates, kills every node once, and lets
/// the time pass after which the client must log in again.
pub fn session(s: &Suite) -> Done<String> {
    let (topic, base) = (s.topic("session"), base_time());
    s.create(&topic, 1)?;
    let mut p = s.client.producer("none", 1 << 20, None)?;
    let (r, mut c) = (s.client.reader(&topic, 0, 0)?, Checker::default());
    let control = s.control.clone();
    let trial = thread::spawn(move || ask(&control, "/session"));
    while !trial.is_finished() {
        let end = c.next + BATCH;
        for i in c.next..end {
            p.send(&topic, &codec_record("session", i, base))?;
        }
        p.drain(0, s.end)?;
        while c.next < end {
            s.check(&|| format!("record {}", c.next))?;
            if let Some(got) = r.next(Duration::from_secs(1))? {
                let want = codec_record("session", c.next, base);
                c.check(&got, &want)?;
            }
        }
        thread::sleep(Duration::from_millis(20)); // many clients share the machine
    }
    p.close(s.end)?;
    trial.join().expect("no panic")?;
    Ok(String::new())
}
