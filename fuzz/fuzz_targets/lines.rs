//! Runs [`sitegate_fuzz::lines`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::lines::run(input));
