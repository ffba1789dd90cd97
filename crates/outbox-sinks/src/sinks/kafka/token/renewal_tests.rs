//! Tests the renewal of tokens with a paused clock. The wall clock runs on, so no token expires in a test.

use std::time::{SystemTime, UNIX_EPOCH};

use async_trait::async_trait;

use super::super::Extensions;
use super::*;
use crate::interface::ErrorKind;

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy)]
enum Reply {
    Valid,
    Slow,
    Expired,
    Error,
}

/// Gives the replies in order, repeats the last one, and records the second of each fetch.
struct Script {
    replies: Vec<Reply>,
    started: Instant,
    fetches: Arc<Mutex<Vec<u64>>>,
}

#[async_trait]
impl Source for Script {
    fn option(&self) -> &'static str {
        "script"
    }

    fn login_hint(&self) -> &'static str {
        ""
    }

    async fn fetch(&self) -> Result<Token, String> {
        let reply = self.replies[self.fetches.lock().len().min(self.replies.len() - 1)];
        self.fetches.lock().push(self.started.elapsed().as_secs());
        let mut expires_at = SystemTime::now() + HOUR;
        match reply {
            Reply::Valid => {}
            Reply::Slow => sleep(Duration::from_secs(20)).await,
            Reply::Expired => expires_at = UNIX_EPOCH,
            Reply::Error => return Err("no login".to_owned()),
        }
        Ok(Token { text: c"token".into(), expires_at, extensions: Extensions::default() })
    }
}

fn scripted(replies: &[Reply]) -> (Tokens, Arc<Mutex<Vec<u64>>>) {
    let fetches = Arc::default();
    let script = Script { replies: replies.to_vec(), started: Instant::now(), fetches: Arc::clone(&fetches) };
    (Tokens::new("orders", Box::new(script)), fetches)
}

async fn wait(tokens: &Tokens) -> Result<(), Unreachable> {
    tokens.wait(Instant::now() + Duration::from_secs(15)).await
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_gets_new_tokens_until_it_is_dropped() {
    let (tokens, fetches) = scripted(&[Reply::Valid]);
    tokio::try_join!(wait(&tokens), wait(&tokens)).unwrap();
    let received = Arc::new(Mutex::new(0));
    let counter = Arc::clone(&received);
    let subscription = tokens.subscribe(move |_| *counter.lock() += 1);
    sleep(HOUR * 5 / 4).await;
    assert_eq!(*received.lock(), 3);
    drop(subscription);
    assert_eq!(Arc::strong_count(&received), 1, "the client has leaked");
    tokens.close().await;
    sleep(HOUR).await;
    assert_eq!(fetches.lock().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn failed_fetches_are_reported_and_retried_with_backoff() {
    let (tokens, fetches) = scripted(&[&[Reply::Error; 6][..], &[Reply::Valid]].concat());
    assert_eq!(wait(&tokens).await, Err(Unreachable::authentication("no login".to_owned())));
    sleep(Duration::from_secs(100)).await;
    assert_eq!(*fetches.lock(), [0, 1, 3, 7, 15, 25, 35]);
    wait(&tokens).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_valid_token_outlasts_failed_renewals() {
    let (tokens, fetches) = scripted(&[Reply::Valid, Reply::Error]);
    wait(&tokens).await.unwrap();
    sleep(HOUR * 3 / 4).await;
    assert!(fetches.lock().len() > 3);
    wait(&tokens).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_expired_token_is_an_error_only_if_it_repeats() {
    wait(&scripted(&[Reply::Expired, Reply::Valid]).0).await.unwrap();
    let error = wait(&scripted(&[Reply::Expired]).0).await.unwrap_err();
    assert!(error.contains("expired at 1970-01-01T00:00:00Z"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_fetch_outlives_its_caller() {
    let (tokens, fetches) = scripted(&[Reply::Slow]);
    let began = Instant::now();
    assert_eq!(wait(&tokens).await.unwrap_err().kind, ErrorKind::Authentication);
    wait(&tokens).await.unwrap();
    sleep(Duration::from_secs(100)).await;
    assert_eq!(*fetches.lock(), [0]);
    assert!(!tokens.is_valid_since(began) && tokens.is_valid_since(Instant::now()));
}

#[tokio::test(start_paused = true)]
async fn rejected_tokens_are_replaced_with_backoff() {
    let (tokens, fetches) = scripted(&[Reply::Valid]);
    wait(&tokens).await.unwrap();
    for _ in 0..300 {
        tokens.rejected();
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(*fetches.lock(), [0, 1, 3, 7, 15, 25]);
}
