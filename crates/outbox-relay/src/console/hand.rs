//! What a button does. A question first where many are meant, and again where they are not as many as the page said.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Form, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use minijinja::context;
use outbox_store::{Change, EventFilter};
use tokio::time::timeout;
use uuid::Uuid;

use super::Console;
use super::done;
use super::draw::{Answer, Drawn, Trouble};
use super::fields::Fields;
use super::home::failed_count;
use crate::command::CommandLine;
use crate::operate::by_hand::{self, Done, Manner};
use crate::operate::words::events;
use crate::operate::{moves, undo};

/// A page is not kept waiting for longer: the rest is done meanwhile.
const LONGEST_ANSWER: Duration = Duration::from_secs(3);

type Given = BTreeMap<String, String>;

fn refused(title: &str, text: &str) -> Trouble {
    Trouble::Reader(StatusCode::BAD_REQUEST, Answer::new("warn", title, text))
}

/// What somebody wants to do, and to which events.
struct Wish {
    change: Change,
    fields: Fields,
    filter: EventFilter,
    /// How many the page said.
    expected: Option<usize>,
}

impl Wish {
    fn of(given: &Given) -> Result<Self, Trouble> {
        let change = match given.get("what").map(String::as_str).unwrap_or_default() {
            "retry" => Change::Retry,
            "discard" => Change::Discard,
            "cancel" => Change::Cancel,
            "restore" => Change::Restore,
            "replay" => Change::Replay,
            "copy" => Change::Copy,
            "move" => Change::Move { to: given.get("to").cloned().unwrap_or_default() },
            _ => return Err(refused("This is not understood.", "Nothing has been done.")),
        };
        let fields = Fields::written(given.clone());
        if fields.set().is_empty() {
            return Err(refused("It is not said which events are meant.", "Nothing has been done."));
        }
        let mut filter = fields.filter()?;
        // What comes while a question stands is not meant.
        if filter.until.is_none() && filter.ids.is_empty() {
            let now = time::OffsetDateTime::now_utc();
            filter.until = Some(now.replace_nanosecond(0).unwrap_or(now) + time::Duration::SECOND);
        }
        let expected = given.get("expect").and_then(|expected| expected.parse().ok());
        Ok(Self { change, fields, filter, expected })
    }

    /// The selected events in their order, and a warning if they would arrive out of order.
    async fn events(&self, console: &Console) -> Result<(Vec<Uuid>, Option<String>), Trouble> {
        let operate = console.operate()?;
        let ids = by_hand::meant(operate, &self.change, &self.filter, self.fields.group()).await?;
        let Some(to) = self.change.to() else { return Ok((ids, None)) };
        let view = console.fresh_view().await?;
        let rejected = |error| refused("These cannot move now.", &format!("{error:#}"));
        moves::require_known_target(&view, to).map_err(rejected)?;
        let warning = moves::check_order(operate, &view, &ids, to).await.map_err(rejected)?;
        Ok((ids, warning))
    }

    /// Whether so many may be changed without a question.
    fn is_agreed(&self, count: usize) -> bool {
        match self.expected {
            Some(expected) => count == expected,
            None => count == 1 && !matches!(self.change, Change::Move { .. }),
        }
    }

    fn command(&self) -> CommandLine {
        CommandLine::for_action(self.change.name())
            .filter(&self.filter, self.fields.group())
            .options("to", self.change.to())
    }
}

/// The question, with how many are meant.
pub(super) async fn ask(State(console): State<Arc<Console>>, Query(given): Query<Given>) -> Drawn {
    console.answering().await?;
    let in_trouble = |trouble| console.trouble(trouble);
    let wish = Wish::of(&given).map_err(in_trouble)?;
    let (ids, warning) = wish.events(&console).await.map_err(in_trouble)?;
    question(&console, &Wish { expected: None, ..wish }, ids.len(), warning.as_deref()).await
}

async fn question(console: &Console, wish: &Wish, count: usize, warning: Option<&str>) -> Drawn {
    let (these, verb) = (events(count as u64), verb(&wish.change));
    let answer = match wish.expected {
        _ if count == 0 => Answer::new("look", "No event fits that any more.", "Nothing has been done."),
        Some(expected) => {
            Answer::new("warn", format!("Now {these}, not {expected}."), "Nothing has been done yet.")
        }
        None => Answer::new("warn", format!("{verb}: {these}?"), warning.unwrap_or(effect(&wish.change))),
    };
    let mut hidden = Fields::from_filter(&wish.filter, wish.fields.group()).set();
    hidden.retain(|(name, _)| *name != "status");
    hidden.extend([("what", wish.change.name().to_owned()), ("expect", count.to_string())]);
    hidden.extend(wish.change.to().map(|to| ("to", to.to_owned())));
    let back = wish.fields.address("/events", &[]);
    let question = (count > 0 && console.settings.actions)
        .then(|| context! { fields => hidden, button => format!("{verb}: {these}"), back });
    let (command, failed) = (wish.command(), failed_count(console).await?);
    let same = command.clone().flag("dry-run", true);
    Ok(console.page("message.html", "", &same, &answer, failed, context! { question, command }))
}

fn verb(change: &Change) -> &'static str {
    match change {
        Change::Retry => "Retry",
        Change::Discard => "Discard",
        Change::Cancel => "Do not send",
        Change::Restore => "Restore",
        Change::Replay => "Send again",
        Change::Copy => "Send again as new ones",
        _ => "Move",
    }
}

fn effect(change: &Change) -> &'static str {
    match change {
        Change::Retry => "Delivered again, oldest first, with the same ids.",
        Change::Discard | Change::Cancel => {
            "What is given up is not sent, and its key goes on. This can be taken back, under Relays."
        }
        Change::Restore => "What was discarded counts as failed again, and what was cancelled waits again.",
        Change::Replay => "Sent oldest first, with the same ids: consumers that deduplicate ignore them.",
        Change::Copy => "Sent oldest first, with new ids.",
        _ => "Delivered from there, in order. This can be taken back, under Relays.",
    }
}

/// Does it.
pub(super) async fn act(State(console): State<Arc<Console>>, Form(given): Form<Given>) -> Drawn {
    if !console.settings.actions {
        let text = "console.actions = true brings the buttons back.";
        let answer = Answer::new("hand", "You may look, not change.", text);
        return Ok(console.message(StatusCode::FORBIDDEN, &CommandLine::new("why"), &answer));
    }
    if !given.get("page_token").is_some_and(|token| console.guard.is_page_token(token)) {
        let text = "Nothing has been done. Go back, reload it, and try again.";
        return Err(console.trouble(refused("This page was too old.", text)));
    }
    console.answering().await?;
    let done = match given.get("what").map(String::as_str) {
        Some(what @ ("pause" | "resume")) => set_paused(&console, &given, what == "pause").await,
        Some("undo") => undo(&console, &given).await,
        _ => change(&console, &given).await,
    };
    console.forget_view().await;
    done.map_err(|trouble| console.trouble(trouble))
}

async fn set_paused(console: &Console, given: &Given, paused: bool) -> Result<Response, Trouble> {
    let queue = given.get("queue").map(String::as_str).unwrap_or_default();
    if console.view().await?.queue(queue).is_none() {
        return Err(refused("There is no such queue.", "Nothing has been done."));
    }
    console.store.set_paused(queue, paused).await?;
    let what = if paused { "pause" } else { "resume" };
    console.operate()?.begin_action(&who(), what, queue).await?;
    Ok(done::all())
}

fn who() -> String {
    format!("console of {}", by_hand::who())
}

async fn undo(console: &Arc<Console>, given: &Given) -> Result<Response, Trouble> {
    let Some(action) = given.get("action").and_then(|action| action.parse().ok()) else {
        return Err(refused("There is no such action.", "Nothing has been done."));
    };
    let own = Arc::clone(console);
    in_background(async move {
        let warn = |warning| tracing::warn!(action, warning, "undoing a move changes the delivery order");
        undo::undo(own.operate()?, &*own.fresh_view().await?, action, &who(), warn).await
    })
    .await
}

async fn change(console: &Arc<Console>, given: &Given) -> Result<Response, Trouble> {
    let wish = Wish::of(given)?;
    let (ids, warning) = wish.events(console).await?;
    if ids.is_empty() || !wish.is_agreed(ids.len()) {
        return question(console, &wish, ids.len(), warning.as_deref()).await.or_else(Ok);
    }
    let own = Arc::clone(console);
    in_background(async move {
        let flags = wish.command().recorded();
        let manner = Manner { who: &who(), filter: &flags, rate: None, progress: &|_| {} };
        by_hand::change(own.operate()?, &wish.change, &ids, &manner).await
    })
    .await
}

/// Goes on when the page does not wait for it any longer, or its reader has left.
async fn in_background(
    work: impl Future<Output = anyhow::Result<Done>> + Send + 'static,
) -> Result<Response, Trouble> {
    let task = tokio::spawn(async move {
        let done = work.await;
        if let Err(error) = &done {
            tracing::warn!(error = %format!("{error:#}"), "what was asked for on the console is not done");
        }
        done
    });
    match timeout(LONGEST_ANSWER, task).await {
        Ok(Ok(Ok(done))) => Ok(Redirect::to(&format!("/done/{}", done.action)).into_response()),
        Err(_) => Ok(done::all()),
        Ok(Ok(Err(error))) => Err(refused("Not all of it is done.", &format!("{error:#}"))),
        Ok(Err(died)) => Err(refused("Not all of it is done.", &died.to_string())),
    }
}
