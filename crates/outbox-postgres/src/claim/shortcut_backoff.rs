//! Decides when a claimer tries a shortcut before it falls back to a slower claim. Each call that a shortcut declines is wasted, and it
//! declines most calls for some queues, such as those with only delayed rows or with frequent retries.

const MAX_SKIPPED_CLAIMS: u32 = 16;

/// An exponential backoff that counts claims instead of time.
#[derive(Default)]
pub(crate) struct ShortcutBackoff {
    /// The length of the last pause, or 0 after a success.
    pause: u32,
    claims_left: u32,
}

impl ShortcutBackoff {
    pub(crate) fn has_ended(&self) -> bool {
        self.claims_left == 0
    }

    pub(crate) fn record_shortcut(&mut self, is_declined: bool) {
        self.pause = if is_declined { (2 * self.pause).clamp(1, MAX_SKIPPED_CLAIMS) } else { 0 };
        self.claims_left = self.pause;
    }

    pub(crate) fn record_fallback(&mut self) {
        self.claims_left = self.claims_left.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_limit_and_end_with_a_success() {
        let mut backoff = ShortcutBackoff::default();
        let pauses = [true, true, true, true, true, true, false, true].map(|is_declined| {
            backoff.record_shortcut(is_declined);
            std::iter::from_fn(|| (!backoff.has_ended()).then(|| backoff.record_fallback())).count()
        });
        assert_eq!(pauses, [1, 2, 4, 8, 16, 16, 0, 1]);
    }
}
