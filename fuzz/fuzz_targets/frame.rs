//! Runs [`sitegate_fuzz::frame`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::frame::run(input));
