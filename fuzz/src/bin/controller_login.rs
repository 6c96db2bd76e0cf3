//! The frames of a login on a controller listener: any bytes are refused, or give their content.

#![no_main]
#![allow(clippy::indexing_slicing, reason = "a panic reports a finding")]

use headwater_client::Streams;
use headwater_controller::grpc::Frame;
use std::io::Cursor;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let reader = Box::new(Cursor::new(bytes.to_vec()));
    let mut streams = Streams { reader, writer: Box::new(Vec::<u8>::new()) };
    match pin!(Frame::Message.read(&mut streams)).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(content)) => assert!(bytes[5..].starts_with(content.expose())),
        outcome => assert!(outcome.is_ready()),
    }
});
