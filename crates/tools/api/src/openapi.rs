//! Generates `docs/openapi.json` from the types. `UPDATE_GOLDEN=1` writes the file.

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::attributes::{AttributesQuery, TicketAttributes};
use crate::command::{CommandRequest, Progress, Starts, StartsQuery};
use crate::event::{EventLine, EventsQuery, NotifyTest, Story, StoryQuery};
use crate::formation::{
    ApplyRequest, CheckRequest, ConfigHistory, ConfigText, MembersRequest, ReloadAnswer, Verdict,
};
use crate::http::ErrorBody;
use crate::problem::Problems;
use crate::query::{ConfigQuery, HistoryQuery, MetricsQuery, StatusQuery, TicketMetricsQuery, WatchQuery};
use crate::status::{Changes, Explanation, Members, Status};

const JSON: &str = "application/json";
const LINES: &str = "application/x-ndjson";
const TEXT: &str = "text/plain";

/// An object whose type belongs to another package. The route's summary says where it is described.
type Object = Map<String, Value>;

struct Document {
    schemas: SchemaGenerator,
    paths: Value,
}

/// An operation that is being described.
struct Operation<'d> {
    schemas: &'d mut SchemaGenerator,
    json: &'d mut Value,
}

impl Document {
    fn route(&mut self, request: &str, summary: &str) -> Operation<'_> {
        let (method, path) = request.split_once(' ').unwrap();
        let names = path.split('/').filter_map(|part| part.strip_circumfix('{', '}'));
        let in_path =
            |name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}});
        let json = &mut self.paths[path][method.to_lowercase()];
        *json = json!({
            "summary": summary,
            "parameters": Vec::from_iter(names.map(in_path)),
            "responses": {"default": {"$ref": "#/components/responses/Error"}},
        });
        Operation { schemas: &mut self.schemas, json }
    }
}

impl Operation<'_> {
    fn query<T: JsonSchema>(self) -> Self {
        let schema = T::json_schema(self.schemas).to_value();
        for (name, field) in schema["properties"].as_object().unwrap() {
            let required = schema["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
            let mut field = field.clone();
            let description = field.as_object_mut().unwrap().remove("description");
            let parameter = json!({"name": name, "in": "query", "required": required, "description": description, "schema": field});
            self.json["parameters"].as_array_mut().unwrap().push(parameter);
        }
        self
    }

    fn body<T: JsonSchema>(self) -> Self {
        self.json["requestBody"] =
            json!({"required": true, "content": {JSON: {"schema": self.schemas.subschema_for::<T>()}}});
        self
    }

    fn reply<T: JsonSchema>(self, media_type: &str) {
        let description =
            if media_type == LINES { "A stream of JSON lines, each with this schema." } else { "Success." };
        let content = json!({media_type: {"schema": self.schemas.subschema_for::<T>()}});
        self.json["responses"]["200"] = json!({"description": description, "content": content});
    }
}

fn reads(api: &mut Document) {
    api.route("GET /v1/status", "The members, problems and tickets")
        .query::<StatusQuery>()
        .reply::<Status>(JSON);
    api.route("GET /v1/problems", "The problems, at a cost that does not depend on the number of tickets")
        .reply::<Problems>(JSON);
    api.route("GET /v1/members", "The current and the retired members").reply::<Members>(JSON);
    api.route("GET /v1/watch", "Changes of tickets").query::<WatchQuery>().reply::<Changes>(LINES);
    api.route("GET /v1/explain/{ticket}", "Why a ticket is in its state, and what happens next")
        .reply::<Explanation>(JSON);
    api.route("GET /v1/attributes/{ticket}", "A quorum read of attributes; 503 without a quorum")
        .query::<AttributesQuery>()
        .reply::<TicketAttributes>(JSON);
    api.route("GET /v1/config", "A version of formation.toml")
        .query::<ConfigQuery>()
        .reply::<ConfigText>(JSON);
    api.route("GET /v1/config/history", "The versions of formation.toml that are kept")
        .reply::<ConfigHistory>(JSON);
    api.route("GET /v1/story", "The merged events of all reachable members")
        .query::<StoryQuery>()
        .reply::<Story>(JSON);
    api.route("GET /v1/events", "Events as they happen").query::<EventsQuery>().reply::<EventLine>(LINES);
    api.route(
        "GET /v1/starts",
        "The tickets that have not started at a site; 404 if it or this member is too old",
    )
    .query::<StartsQuery>()
    .reply::<Starts>(JSON);
    api.route("GET /v1/starts/groups", "The same as /v1/starts, with the followers that should run")
        .query::<StartsQuery>()
        .reply::<Starts>(JSON);
    api.route("GET /v1/history", "This member's newest journal `entries`, at most 5000; see dev/journal.md")
        .query::<HistoryQuery>()
        .reply::<Object>(JSON);
    api.route("GET /v1/journal", "This member's whole journal; see dev/journal.md").reply::<Object>(LINES);
    api.route("GET /v1/members/{member}/journal", "The whole journal of a reachable member")
        .reply::<Object>(LINES);
    api.route(
        "GET /v1/members/{member}/archive",
        "What a reachable member has kept of the entries before its journal",
    )
    .reply::<Object>(LINES);
    api.route("GET /healthz", "200, or 503 if this member is unhealthy").reply::<String>(TEXT);
    api.route("GET /metrics", "Metrics for Prometheus").query::<MetricsQuery>().reply::<String>(TEXT);
    api.route("GET /metrics/tickets", "Only the series of single tickets")
        .query::<TicketMetricsQuery>()
        .reply::<String>(TEXT);
}

fn changes(api: &mut Document) {
    api.route("POST /v1/commands", "Run a command").body::<CommandRequest>().reply::<Progress>(LINES);
    api.route("POST /v1/members/change", "Change the members")
        .body::<MembersRequest>()
        .reply::<Progress>(LINES);
    api.route("POST /v1/config", "Apply or roll back a configuration")
        .body::<ApplyRequest>()
        .reply::<Progress>(LINES);
    api.route("POST /v1/config/check", "Check a configuration against this host")
        .body::<CheckRequest>()
        .reply::<Verdict>(JSON);
    api.route("POST /v1/reload", "Reload the member, but not the other daemons of its host")
        .reply::<ReloadAnswer>(JSON);
    api.route("POST /v1/notify/test", "Send a test notification").reply::<NotifyTest>(JSON);
}

fn of_sites(api: &mut Document) {
    let relayed = |what| format!("Sites only: the fence daemon's {what}; see dev/fence-socket.md");
    api.route("GET /v1/fence/status", &relayed("status")).reply::<Object>(JSON);
    api.route("GET /v1/fence/deadlines", &relayed("deadlines")).reply::<Object>(JSON);
    api.route("GET /v1/fence/history", &relayed("history")).query::<HistoryQuery>().reply::<Object>(JSON);
    api.route("POST /v1/fence/reload", &relayed("reply to `reload`")).reply::<Object>(JSON);
    api.route("POST /v1/fence/replace-plans", &relayed("reply to `replace-plans`"))
        .body::<Vec<String>>()
        .reply::<Object>(JSON);
    api.route("POST /v1/deputy/reload", "Sites only: reload the deputy; replies like /v1/fence/reload")
        .reply::<Object>(JSON);
    api.route(
        "GET /tickets/{ticket}",
        "Only on `health-listen`: whether this site serves the ticket; see clients.md",
    )
    .reply::<String>(TEXT);
    api.route(
        "GET /standbys/{ticket}",
        "Only on `health-listen`: whether this site is the ticket's standby; see clients.md",
    )
    .reply::<String>(TEXT);
}

/// An open enum as a plain string, with its known values in the description and as `examples`. Generators of clients
/// fail on a union of constants and a string, and with `enum` their clients would reject a later release's values.
fn as_string(schema: &Value) -> Option<Value> {
    let (other, known) = schema["anyOf"].as_array()?.split_last()?;
    let known: Vec<(&str, &str)> =
        known.iter().map(|it| it["const"].as_str().zip(it["description"].as_str())).collect::<Option<_>>()?;
    (other["type"] == "string" && !known.is_empty()).then_some(())?;
    let listed = Vec::from_iter(known.iter().map(|(value, meaning)| format!("- `{value}`: {meaning}")));
    let description = format!(
        "{}\n\n{}\n\nLater releases may add values.",
        schema["description"].as_str()?,
        listed.join("\n")
    );
    Some(
        json!({"type": "string", "description": description, "examples": Vec::from_iter(known.iter().map(|it| it.0))}),
    )
}

/// Joins the lines of each description, and removes the markup of rustdoc's links.
fn tidy(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            // This means the same, and generators of clients accept it.
            if let Some(items @ Value::Bool(true)) = fields.get_mut("items") {
                *items = json!({});
            }
            if let Some(Value::String(text)) = fields.get_mut("description") {
                *text =
                    text.replace('\n', " ").replace("](crate::CommandRequest)", "]").replace(['[', ']'], "");
            }
            fields.values_mut().for_each(tidy);
        }
        Value::Array(items) => items.iter_mut().for_each(tidy),
        _ => {}
    }
}

fn document() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let mut api = Document { schemas: settings.into_generator(), paths: json!({}) };
    reads(&mut api);
    changes(&mut api);
    of_sites(&mut api);
    let error = json!({"description": "A failure.", "content": {JSON: {"schema": api.schemas.subschema_for::<ErrorBody>()}}});
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {"title": "sitegate", "version": env!("CARGO_PKG_VERSION"), "description": "The API of a member. See api.md."},
        "paths": api.paths,
        "components": {"schemas": api.schemas.take_definitions(true), "responses": {"Error": error}},
    });
    tidy(&mut document);
    for schema in
        document["components"]["schemas"].as_object_mut().into_iter().flat_map(|all| all.values_mut())
    {
        if let Some(plain) = as_string(schema) {
            *schema = plain;
        }
    }
    document.sort_all_objects();
    document
}

#[test]
fn openapi_file_matches_the_types() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/openapi.json");
    let text = format!("{:#}\n", document());
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == text,
        "{path} is out of date; run the tests with UPDATE_GOLDEN=1"
    );
}
