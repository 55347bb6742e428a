//! Runs [`sitegate_fuzz::api`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::api::run(input));
