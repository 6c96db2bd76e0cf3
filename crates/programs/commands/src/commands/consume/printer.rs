//! Standard output for records that come for hours.
//!
//! A reader may be slow (`| less`) or go away (`| head -2`). While it is slow, the consumer must go on
//! hearing signals and sending heartbeats, so nothing here blocks. A command that stops in the middle must know
//! how much was written, because a group commits just that.

use crate::exit::Failures;
use headwater_service::Signals;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionread;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

/// Bytes that a pipe takes at once or not at all (POSIX guarantees 512, Linux 4,096): a write of so many
/// never blocks after the system has said that there is room.
const PIECE_BYTES: usize = if cfg!(target_os = "linux") { 4_096 } else { 512 };

/// How long a command that ends waits for its reader to empty the pipe. Ctrl-C reaches both at once, and a reader
/// that ends by it does so sooner.
const READER_TIME: Duration = Duration::from_secs(2);

/// How often the pipe is looked at meanwhile: the system does not tell when it is empty.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// On macOS a closed pipe raises no error event, and `FIONREAD` gives 0 for a pipe's write end.
const IS_MACOS: bool = cfg!(target_os = "macos");

/// How often an idle command checks for a closed pipe on macOS.
const CLOSED_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Standard output.
pub struct Printer {
    out: File,
    is_terminal: bool,
    /// Says when there is room and when the reader has gone, for a pipe, a terminal or a socket. A file
    /// never has its writer wait.
    watch: Option<Sender>,
}

impl Printer {
    /// Standard output, in the runtime that this is called in.
    ///
    /// # Errors
    /// It is closed.
    pub fn new() -> io::Result<Self> {
        let out = || io::stdout().as_fd().try_clone_to_owned().map(File::from);
        let watch = Sender::from_file_unchecked(out()?).ok();
        // A terminal that has closed does not say any more that it is one.
        Ok(Self { out: out()?, is_terminal: io::stdout().is_terminal(), watch })
    }

    /// Writes a text from the byte `written` on, and counts there how much of it is out.
    ///
    /// Cancel-safe: dropped before it ends, `written` is exact, and the next call goes on from there.
    ///
    /// # Errors
    /// Standard output cannot be written; `BrokenPipe` when its reader has gone away.
    pub async fn print(&mut self, text: &[u8], written: &mut usize) -> io::Result<()> {
        let rest = text.get(*written..).unwrap_or_default();
        let Some(watch) = &self.watch else {
            self.out.write_all(rest)?;
            *written = text.len();
            return Ok(());
        };
        for piece in rest.chunks(PIECE_BYTES) {
            loop {
                watch.writable().await?;
                match watch.try_io(|| write_at_once(&self.out, piece)) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    outcome => break outcome?,
                }
            }
            *written += piece.len();
        }
        Ok(())
    }

    /// Waits until the reader has gone away; for ever where there is none.
    ///
    /// Cancel-safe.
    pub async fn reader_is_gone(&self) -> io::Error {
        if IS_MACOS {
            while !is_closed(&self.out) {
                tokio::time::sleep(CLOSED_CHECK_INTERVAL).await;
            }
            return ErrorKind::BrokenPipe.into();
        }
        if let Some(watch) = &self.watch
            && watch.ready(Interest::ERROR).await.is_ok()
        {
            return ErrorKind::BrokenPipe.into();
        }
        std::future::pending().await
    }

    /// Waits until the reader of a pipe has taken everything that was printed, for a moment at most.
    ///
    /// # Errors
    /// The reader has gone away instead.
    pub async fn hand_over(&self) -> io::Result<()> {
        let is_pipe = self.watch.is_some() && !self.is_terminal;
        let is_full = || is_pipe && has_unread_bytes(&self.out);
        let emptied = async {
            while is_full() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            gone = self.reader_is_gone() => Err(gone),
            _ = tokio::time::timeout(READER_TIME, emptied) => {
                // On macOS a pipe also looks empty once its reader has closed it.
                let is_gone = IS_MACOS && is_closed(&self.out);
                if is_gone { Err(ErrorKind::BrokenPipe.into()) } else { Ok(()) }
            }
        }
    }

    /// Says how a command ends whose output cannot be written.
    ///
    /// A terminal that is closed has shown everything that was printed. The system sends SIGHUP as well, now
    /// or a moment later, so this counts as that signal.
    ///
    /// # Errors
    /// Standard output is no terminal: the error itself.
    pub fn end(&self, error: io::Error, signals: &mut Signals) -> Result<(), Failures> {
        if !self.is_terminal {
            return Err(error.into());
        }
        signals.count_as_heard();
        Ok(())
    }
}

fn has_unread_bytes(out: &File) -> bool {
    if IS_MACOS {
        return out.metadata().is_ok_and(|pipe| pipe.file_type().is_fifo() && pipe.len() > 0);
    }
    ioctl_fionread(out).is_ok_and(|bytes| bytes > 0)
}

fn is_closed(out: &File) -> bool {
    let mut polled = [PollFd::new(out, PollFlags::OUT)];
    poll(&mut polled, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok()
        && polled.iter().any(|out| out.revents().contains(PollFlags::HUP))
}

/// Writes all of a piece, or nothing with `WouldBlock`. Standard output itself must stay a file that
/// blocks, because other programs may have it as well.
fn write_at_once(mut out: &File, piece: &[u8]) -> io::Result<()> {
    let mut room = [PollFd::new(out, PollFlags::OUT)];
    // A pipe without a reader counts as ready, too, and the write then says so.
    match poll(&mut room, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? {
        0 => Err(ErrorKind::WouldBlock.into()),
        _ => out.write_all(piece),
    }
}
