//! Runs [`sitegate_fuzz::caller`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::caller::run(input));
