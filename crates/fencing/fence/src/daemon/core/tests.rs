mod joining;
mod queries;

use super::{Completion, End, Name, RunId};

#[tokio::test]
async fn the_end_of_a_run_costs_the_same_however_many_resources_there_are() {
    let [few, many] = [1, 10_000].map(|count| {
        let dir = tempfile::tempdir().unwrap();
        let table = |number| format!("[resource.t{number}]\nfence = []\nunfenced = true\n");
        let text = (0..count).map(table).collect::<Vec<_>>().concat();
        let restarter = crate::reboot::Restarter::start(|_| String::new()).unwrap();
        let (mut core, _done) = crate::daemon::fixture::core(dir.path(), &text, restarter);
        let resource = Name::new("t0").unwrap();
        let end = End::Stop(Ok(()));
        allocation_counter::measure(|| core.done(Completion::Run { resource, run: RunId(1), end }))
            .bytes_total
    });
    assert_eq!(few, many);
}
