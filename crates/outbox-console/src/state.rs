//! The state shared by all request handlers: the store, the cached snapshot and the templates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use outbox_admin::status::view::{Configured, View, with_timeout};
use outbox_store::{Store, StoreError};
use tokio::sync::{Mutex, watch};

use super::auth::Auth;
use super::settings::ConsoleSettings;
use super::views::render::Pages;

/// How long the snapshot of the outbox's status is cached. This limits the load on the database regardless of
/// the number of viewers.
const VIEW_CACHE_TTL: Duration = Duration::from_secs(2);

/// The state that all request handlers share.
pub struct Console {
    pub(super) store: Arc<dyn Store>,
    pub(super) settings: ConsoleSettings,
    configured: watch::Sender<Configured>,
    pub(super) pages: Pages,
    pub(super) auth: Auth,
    view: Mutex<Option<(Instant, Arc<View>)>>,
    has_endpoints: AtomicBool,
}

impl Console {
    pub fn new(store: Arc<dyn Store>, settings: ConsoleSettings, configured: Configured) -> Arc<Self> {
        let (pages, auth) = (Pages::new(), Auth::new(&settings));
        Arc::new(Self {
            store,
            settings,
            configured: watch::Sender::new(configured),
            pages,
            auth,
            view: Mutex::new(None),
            has_endpoints: AtomicBool::new(false),
        })
    }

    /// Replaces the configured queues and schedules.
    pub async fn reconfigure(&self, configured: Configured) {
        self.configured.send_replace(configured);
        self.invalidate_view().await;
    }

    pub(super) fn configured(&self) -> Configured {
        self.configured.borrow().clone()
    }

    /// Returns the cached snapshot, reloading it if it has expired.
    pub(super) async fn view(&self) -> Result<Arc<View>, StoreError> {
        let mut last = self.view.lock().await;
        if let Some((asked, view)) = &*last
            && asked.elapsed() < VIEW_CACHE_TTL
        {
            return Ok(Arc::clone(view));
        }
        let view = Arc::new(View::of(&*self.store, self.configured()).await?);
        // A failure must not hide the other pages. The Endpoints page reports it.
        if !view.is_locked
            && let Ok(counts) = with_timeout(self.store.routing().endpoint_counts()).await
        {
            self.has_endpoints.store(!counts.is_empty(), Ordering::Relaxed);
        }
        *last = Some((Instant::now(), Arc::clone(&view)));
        Ok(view)
    }

    /// Returns whether any customer endpoint existed at the time of the latest snapshot.
    pub(super) fn has_endpoints(&self) -> bool {
        self.has_endpoints.load(Ordering::Relaxed)
    }

    /// Clears the cached snapshot, for example after a change.
    pub(super) async fn invalidate_view(&self) {
        *self.view.lock().await = None;
    }
}
