//! Runs [`sitegate_fuzz::members`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::members::run(input));
