//! Converts between the public [`Sink`] and [`InternalSink`].

use std::sync::Arc;

use async_trait::async_trait;
use tokio::time::Instant;

use super::Sink;
use super::internal::InternalSink;
use crate::interface::answer::answers;
use crate::interface::{Answer, Message, Progress, Report, Scope, SendError};

#[async_trait]
#[diagnostic::do_not_recommend]
impl<S: InternalSink> Sink for S {
    fn kind(&self) -> &'static str {
        InternalSink::kind(self)
    }

    fn needs_destination(&self) -> bool {
        InternalSink::needs_destination(self)
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        InternalSink::deliver(self, batch, progress).await
    }

    fn place(&self, message: &Message<'_>) -> Scope {
        InternalSink::place(self, message)
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        InternalSink::look_up(self, destination, deadline).await
    }

    async fn close(&self) {
        InternalSink::close(self).await;
    }

    async fn publish(&self, batch: &[Message<'_>], deadline: Instant) -> Vec<Answer> {
        answers(batch, InternalSink::deliver(self, batch, &Progress::new(deadline)).await)
    }

    async fn check(&self, deadline: Instant) -> Result<String, String> {
        InternalSink::check(self, deadline).await
    }

    async fn reach(&self, deadline: Instant) -> Result<(), String> {
        InternalSink::reach(self, deadline).await.map_err(|error| error.error)
    }

    fn into_internal(self: Arc<Self>) -> Arc<dyn InternalSink>
    where
        Self: 'static,
    {
        self
    }
}

/// An application's own implementation of [`Sink`].
pub(super) struct ExternalSink<S: ?Sized>(pub(super) Arc<S>);

#[async_trait]
impl<S: Sink + ?Sized> InternalSink for ExternalSink<S> {
    fn kind(&self) -> &'static str {
        self.0.kind()
    }

    fn needs_destination(&self) -> bool {
        self.0.needs_destination()
    }

    async fn deliver(&self, batch: &[Message<'_>], progress: &Progress) -> Vec<Report> {
        self.0.deliver(batch, progress).await
    }

    fn place(&self, message: &Message<'_>) -> Scope {
        self.0.place(message)
    }

    async fn look_up(&self, destination: &str, deadline: Instant) -> Result<Option<String>, String> {
        self.0.look_up(destination, deadline).await
    }

    async fn close(&self) {
        self.0.close().await;
    }

    async fn check_health(&self, deadline: Instant) -> Result<String, SendError> {
        self.0.check(deadline).await.map_err(SendError::outage)
    }

    async fn reach(&self, deadline: Instant) -> Result<(), SendError> {
        self.0.reach(deadline).await.map_err(SendError::outage)
    }
}
