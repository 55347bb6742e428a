"""What check_documents.py finds: python3 -B -m unittest discover --quiet .ci"""

import tempfile
import unittest
from pathlib import Path

import check_documents as documents


class Sources(unittest.TestCase):
    known = documents.endings([".ci/run.py", "crates/members/member/src/suspicion.rs"])

    def test_a_file_is_named_by_the_end_of_its_path(self):
        text = "see `suspicion.rs`, `src/suspicion.rs`, crates/members/member/src/suspicion.rs and `.ci/run.py`"
        self.assertEqual(documents.missing(text, self.known), [])

    def test_a_file_that_was_moved_is_missed(self):
        self.assertEqual(documents.missing("(`driver/suspicion.rs`)", self.known), ["driver/suspicion.rs"])

    def test_an_address_is_no_file(self):
        self.assertEqual(documents.missing("https://docs.rs/x and `a.md`", self.known), [])


class Code(unittest.TestCase):
    def product(self, text):
        with tempfile.TemporaryDirectory() as directory:
            file = Path(directory) / "a.rs"
            file.write_text(text)
            return documents.product(file)

    def test_statics_are_found_at_any_depth_and_visibility(self):
        for line in ("static A: u8 = 1;", "    pub(crate) static B: u8 = 1;", "static mut C: u8 = 1;"):
            self.assertTrue(documents.STATIC.search(self.product(line)), line)
        self.assertIsNone(documents.STATIC.search(self.product("fn a(b: &'static str) {}\n// static A: u8")))

    def test_what_tests_do_is_not_looked_at(self):
        text = "fn a() {}\n#[cfg(test)]\nmod tests {\n    fn b() { Instant::now(); }\n}\n"
        self.assertIsNone(documents.CLOCK.search(self.product(text)))
        self.assertTrue(documents.CLOCK.search(self.product("fn a() { std::time::Instant::now(); }")))


class Dependencies(unittest.TestCase):
    def test_a_picture_gives_layers_and_shared_packages(self):
        text = "├─► tools/  inspect ─► │ api, fence-client, │\n│          │ check │\n└─► os/  files\n"
        self.assertEqual(documents.layers(text), (["tools", "os"], {"api", "fence-client", "check"}))

    def test_a_manifest_gives_names_of_the_workspace(self):
        manifest = "[package]\nname = \"sitegate-a\"\n[dependencies]\nsitegate-b = {}\nserde = \"1\"\n[dev-dependencies]\nsitegate-c = {}"
        self.assertEqual(documents.dependencies(manifest), ("a", {"b"}))


class Words(unittest.TestCase):

    def test_an_item_ends_where_the_next_begins(self):
        self.assertEqual(documents.section("- a\n- **b** `x`\n  `y`\n- `z`\n", "**b**"), "- **b** `x`\n  `y`")


if __name__ == "__main__":
    unittest.main()
