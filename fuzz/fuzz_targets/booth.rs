//! Runs [`sitegate_fuzz::booth`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::booth::run(input));
