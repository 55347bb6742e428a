//! Runs [`sitegate_fuzz::store`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::store::run(input));
