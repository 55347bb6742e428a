//! Runs [`sitegate_fuzz::journal`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::journal::run(input));
