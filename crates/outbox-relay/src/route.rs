//! Compiles and renders destination templates, which choose a topic or other destination for each event.

mod mistakes;

use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior};
use outbox_routing::fields::{self, Fields, first_line, unknown_field};
use outbox_store::Event;

pub(crate) use self::mistakes::Mistake;

const TEMPLATE: &str = "destination";

/// The variable that holds `store.name`.
const STORE: &str = "store";

/// A compiled destination template.
#[derive(Debug)]
pub(crate) struct DestinationTemplate {
    /// The constant destination, if the template contains no expressions.
    fixed: Option<String>,
    environment: Environment<'static>,
}

impl DestinationTemplate {
    /// Compiles a template such as `{{ aggregate_type }}.events`, which may also use the store's name.
    ///
    /// # Errors
    /// Returns a one-line message if the template has a syntax error or uses an unknown field or filter.
    pub(crate) fn parse(source: &str, store_name: Option<&str>) -> Result<Self, String> {
        let mut environment = Environment::new();
        if let Some(name) = store_name {
            environment.add_global(STORE, name);
        }
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        environment
            .add_template_owned(TEMPLATE, source.to_owned())
            .map_err(|error| format!("template \"{source}\": {}", first_line(&error)))?;
        let fixed = {
            let template = environment.get_template(TEMPLATE).map_err(|error| first_line(&error))?;
            let mut unknown: Vec<String> = template
                .undeclared_variables(false)
                .into_iter()
                .filter(|name| {
                    !fields::NAMES.contains(&name.as_str())
                        && environment.globals().all(|(global, _)| global != name)
                })
                .collect();
            unknown.sort();
            if unknown.iter().any(|name| name == STORE) {
                return Err(format!(
                    "template \"{source}\" uses `{STORE}`, but the store has no name: set store.name"
                ));
            }
            if let Some(name) = unknown.first() {
                return Err(format!("template {}", unknown_field(source, name, fields::NAMES)));
            }
            let is_fixed = !["{{", "{%", "{#"].iter().any(|mark| source.contains(mark));
            is_fixed.then(|| source.to_owned())
        };
        let template = Self { fixed, environment };
        // minijinja detects unknown filters and tests only while rendering.
        template
            .render_fields(&Fields::SAMPLE)
            .map_err(|error| format!("template \"{source}\": {}", first_line(&error)))?;
        Ok(template)
    }

    /// Returns whether the template is plain text, which gives every event the same destination.
    pub(crate) fn is_fixed(&self) -> bool {
        self.fixed.is_some()
    }

    /// Returns the destination for an event.
    ///
    /// # Errors
    /// Returns a one-line message if rendering fails or produces an empty string.
    pub(crate) fn render(&self, queue: &str, event: &Event) -> Result<String, String> {
        if let Some(fixed) = &self.fixed {
            return Ok(fixed.clone());
        }
        let id = event.id.to_string();
        self.render_destination(&Fields::of(queue, &id, event))
    }

    fn render_destination(&self, fields: &Fields<'_>) -> Result<String, String> {
        non_empty(self.render_fields(fields))
    }

    fn render_fields(&self, fields: &Fields<'_>) -> Result<String, minijinja::Error> {
        self.environment.get_template(TEMPLATE)?.render(Serde(fields))
    }
}

fn non_empty(rendered: Result<String, minijinja::Error>) -> Result<String, String> {
    match rendered.map_err(|error| first_line(&error))? {
        rendered if rendered.is_empty() => {
            Err("the destination template produced an empty string".to_owned())
        }
        rendered => Ok(rendered),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use outbox_store::Payload;
    use uuid::Uuid;

    use super::*;

    fn event() -> Event {
        Event { id: Uuid::nil(), payload: Payload::Json(Bytes::from_static(b"{}")), ..Event::bare(7, "101") }
    }

    #[test]
    fn a_template_can_use_event_fields() {
        let table = [
            ("{{ aggregate_type }}.events", "Order.events"),
            ("{{ queue }}-{{ seq }}-{{ aggregate_id }}-{{ content_type }}", "q-7-101-application/json"),
            ("{% if event_type %}{{ event_type }}{% else %}none{% endif %}", "none"),
            ("{{ aggregate_type | lower }}", "order"),
            ("plain", "plain"),
        ];
        for (template, expected) in table {
            let template = DestinationTemplate::parse(template, None).unwrap();
            assert_eq!(template.render("q", &event()).unwrap(), expected);
        }
    }

    #[test]
    fn an_empty_rendered_destination_is_an_error() {
        let template = DestinationTemplate::parse("{{ event_type }}", None).unwrap();
        assert!(template.render("q", &event()).unwrap_err().contains("empty"));
    }

    #[test]
    fn an_unknown_field_error_lists_the_available_fields() {
        let error = DestinationTemplate::parse("{{ agregate_type }}.events", None).unwrap_err();
        assert!(
            error.contains("`agregate_type`") && error.contains("did you mean `aggregate_type`?"),
            "{error}"
        );
        assert!(error.contains("aggregate_id, aggregate_type, content_type"), "{error}");
        let error = DestinationTemplate::parse("{{ zzz }}", None).unwrap_err();
        assert!(error.contains("`zzz`") && !error.contains("did you mean"), "{error}");
    }

    #[test]
    fn template_syntax_errors_fit_on_one_line() {
        for template in ["{{ aggregate_type", "{{ seq | nofilter }}", "{% for %}"] {
            let error = DestinationTemplate::parse(template, None).unwrap_err();
            assert!(!error.contains('\n') && error.contains(template), "{error}");
        }
    }
}
