//! Runs [`sitegate_fuzz::configuration`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::configuration::run(input));
