//! A lane: a plain TCP connection that carries Raft messages to another node. See [`PEER_HELLO`].
//!
//! A host writes its messages itself if the connection accepts them at once, because waking a task
//! costs more than the write. After a partial write, the `Link` task writes the rest, and hosts do
//! not write until it has finished.

use std::io;
use std::sync::{Mutex, PoisonError};

use bytes::{Buf, BytesMut};
use stator_machine::net::TcpStream;
use stator_proto::lane::{PEER_HELLO, put_batch};
use stator_proto::peer::v1::MessageBatch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::CONNECT_TIMEOUT;

/// The buffer capacity that is kept for the next batch.
const BUFFER_KEPT: usize = 256 << 10;

/// A TCP connection for batches of messages.
pub(super) struct Lane {
    connection: TcpStream,
    /// The unwritten part of the last batch.
    unsent: Mutex<BytesMut>,
}

impl Lane {
    /// Opens a lane, presenting the ticket that the other node issued when it accepted the gRPC
    /// stream.
    pub(super) async fn open(address: &str, ticket: u64) -> io::Result<Self> {
        let opening = async {
            let mut connection = TcpStream::connect_to(address).await?;
            connection.set_nodelay(true)?;
            connection.write_all(&PEER_HELLO).await?;
            connection.write_u64_le(ticket).await?;
            let mut hello = [0; PEER_HELLO.len()];
            connection.read_exact(&mut hello).await?;
            if hello != PEER_HELLO {
                return Err(io::ErrorKind::InvalidData.into());
            }
            Ok(Self { connection, unsent: Mutex::default() })
        };
        tokio::time::timeout(CONNECT_TIMEOUT, opening).await?
    }

    /// Writes a batch, unless another thread is writing or an earlier batch is not complete.
    /// Returns false if the connection did not accept everything, and [`Lane::write_all`] must
    /// continue.
    pub(super) fn write_now(&self, next: impl FnOnce() -> Option<MessageBatch>) -> bool {
        let Ok(mut unsent) = self.unsent.try_lock() else { return false };
        if !unsent.is_empty() {
            return false;
        }
        put(&mut unsent, next().as_ref());
        // Ignore a write error here: the `Link` task retries the write and handles the error.
        self.flush(&mut unsent).unwrap_or(false)
    }

    /// Writes the rest of the last batch and all further batches, waiting for the connection when
    /// necessary.
    pub(super) async fn write_all(
        &self,
        mut next: impl FnMut() -> Option<MessageBatch>,
    ) -> io::Result<()> {
        loop {
            let is_written = {
                let mut unsent = self.unsent.lock().unwrap_or_else(PoisonError::into_inner);
                let is_written = self.flush(&mut unsent)?;
                if is_written && !put(&mut unsent, next().as_ref()) {
                    return Ok(());
                }
                is_written
            };
            if !is_written {
                self.connection.writable().await?;
            }
        }
    }

    /// Writes as much of `unsent` as possible without blocking. Returns whether everything was
    /// written.
    fn flush(&self, unsent: &mut BytesMut) -> io::Result<bool> {
        while !unsent.is_empty() {
            match self.connection.try_write(unsent) {
                Ok(written) => unsent.advance(written),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

/// Encodes a batch into the write buffer. False if there is none.
fn put(unsent: &mut BytesMut, batch: Option<&MessageBatch>) -> bool {
    // Free the memory of a large batch.
    if unsent.capacity() > BUFFER_KEPT {
        *unsent = BytesMut::new();
    }
    let Some(batch) = batch else { return false };
    put_batch(unsent, batch);
    true
}
