//! Reads the [W3C trace context](https://www.w3.org/TR/trace-context/) from an event's headers.

pub const TRACEPARENT: &str = "traceparent";
pub const TRACESTATE: &str = "tracestate";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext<'h> {
    pub trace_id: u128,
    pub span_id: u64,
    pub flags: u8,
    /// The `tracestate` header, unless it has characters that no valid one has.
    pub state: Option<&'h str>,
}

impl<'h> TraceContext<'h> {
    /// Returns `None` if there is no valid `traceparent`.
    pub fn of(headers: impl Iterator<Item = (&'h str, &'h str)> + Clone) -> Option<Self> {
        let find = |wanted| {
            headers.clone().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
        };
        let mut fields = find(TRACEPARENT)?.split('-');
        let mut hex = |digits: usize| {
            let field = fields.next().filter(|field| field.len() == digits)?;
            let is_hex = field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(field, 16).ok().filter(|_| is_hex)
        };
        let (version, trace_id, span_id, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        // Later versions may add fields.
        if version == 0xff || version == 0 && fields.next().is_some() || trace_id == 0 || span_id == 0 {
            return None;
        }
        let state = find(TRACESTATE).filter(|state| {
            !state.is_empty() && state.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
        });
        Some(Self { trace_id, span_id: span_id.try_into().ok()?, flags: flags.try_into().ok()?, state })
    }

    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.flags & 1 == 1
    }

    #[must_use]
    pub fn traceparent(&self) -> String {
        format!("00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const VALID: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn parse(traceparent: &str) -> Option<TraceContext<'_>> {
        TraceContext::of([("Traceparent", traceparent), ("tracestate", "a=\0")].into_iter())
    }

    #[test]
    fn only_valid_headers_are_accepted() {
        assert_eq!(
            parse(&format!("01{}-more", &VALID[2..])).map(|context| context.traceparent()).unwrap(),
            VALID
        );
        let zero_span = VALID.replace("00f067aa0ba902b7", "0000000000000000");
        for invalid in
            ["", &VALID.to_uppercase(), &format!("{VALID}-"), &format!("ff{}", &VALID[2..]), &zero_span]
        {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_changed_header_is_rejected_or_read_exactly() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..2000 {
            let (trace_id, span_id) = (rng.random_range(1..=u128::MAX), rng.random_range(1..=u64::MAX));
            let context = TraceContext { trace_id, span_id, flags: rng.random(), state: None };
            let mut text = context.traceparent();
            assert_eq!(parse(&text), Some(context));
            let index = rng.random_range(2..text.len());
            text.replace_range(
                index..=index,
                ["", "+", "-", "7", "77", "é", "\0", "g"][rng.random_range(0..8)],
            );
            assert!(parse(&text).is_none_or(|context| context.traceparent() == text), "{text}");
        }
    }
}
