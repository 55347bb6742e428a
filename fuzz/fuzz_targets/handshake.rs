//! Runs [`sitegate_fuzz::handshake`] under libFuzzer.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| sitegate_fuzz::handshake::run(input));
