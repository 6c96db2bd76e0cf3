//! Cuts links where the machine allows no namespaces. All connections pass this process, which holds back the bytes of a
//! cut link until the cut ends.
//!
//! Unlike a router, the proxy accepts a connection across a cut. Like a broker's system, it refuses connections while the
//! broker is down, because the controller fences a killed broker by that.

use super::network::{CLIENTS, Cut, Packets};
use anyhow::Result;
use parking_lot::{Condvar, Mutex};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// How often the proxy tries the port of a broker that is down.
const RETRY_EVERY: Duration = Duration::from_millis(2);

/// Bytes that are passed on at once.
const PIECE_BYTES: usize = 64 << 10;

/// The client id of a follower, or of a broker's requests for share groups, is one of these, then its node id.
const BROKER_PREFIXES: [&str; 2] = ["headwater-replica-", "headwater-shares-"];

/// One port of the proxy.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The host that connects to it. `None` if any does; then the client id of the first request names a broker.
    pub from: Option<i32>,
    /// The broker behind it.
    pub to: i32,
    /// The listener, by the port that it has in [`Packets`].
    pub listener: u16,
    /// Where the proxy listens.
    pub front: SocketAddr,
    /// Where the broker listens.
    pub back: SocketAddr,
}

/// The proxy's threads end with the process.
#[derive(Clone, Default)]
pub struct Proxy(Arc<Cuts>);

#[derive(Default)]
struct Cuts {
    now: Mutex<Vec<Cut>>,
    healed: Condvar,
}

impl Proxy {
    /// Passes on the connections to a port.
    pub fn open(&self, route: Route) -> Result<()> {
        let proxy = self.clone();
        thread::Builder::new().spawn(move || {
            loop {
                if TcpStream::connect(route.back).is_ok()
                    && let Ok(listener) = TcpListener::bind(route.front)
                {
                    proxy.serve(&listener, route);
                }
                thread::park_timeout(RETRY_EVERY);
            }
        })?;
        Ok(())
    }

    pub fn cut(&self, cuts: &[Cut]) {
        self.0.now.lock().extend_from_slice(cuts);
    }

    pub fn heal(&self, cuts: &[Cut]) {
        self.0.now.lock().retain(|cut| !cuts.contains(cut));
        self.0.healed.notify_all();
    }

    /// Accepts connections until the broker refuses one.
    fn serve(&self, listener: &TcpListener, route: Route) {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(route.back) else { return };
            let proxy = self.clone();
            // An error ends this connection, and both sides notice that.
            thread::spawn(move || drop(proxy.carry(client, server, route)));
        }
    }

    fn carry(&self, mut client: TcpStream, server: TcpStream, route: Route) -> io::Result<()> {
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from, read) = match route.from {
            Some(from) => (from, Vec::new()),
            None => read_sender(&mut client)?,
        };
        let requests = Cut { from, to: route.to, packets: Packets::Requests(route.listener) };
        let answers = Cut { packets: Packets::Answers(route.listener), ..requests.reversed() };
        thread::scope(|scope| {
            scope.spawn(|| self.pass_on(&server, &client, answers));
            self.pass_on(read.as_slice().chain(&client), &server, requests);
        });
        Ok(())
    }

    /// Copies one direction of a connection. Its end waits for a cut too.
    fn pass_on(&self, mut from: impl Read, mut to: &TcpStream, flow: Cut) {
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let count = from.read(&mut piece).unwrap_or(0);
            self.wait_while_cut(flow);
            if count == 0 || to.write_all(piece.get(..count).unwrap_or_default()).is_err() {
                // This also ends the read of the other direction.
                let _ = to.shutdown(Shutdown::Both);
                return;
            }
        }
    }

    fn wait_while_cut(&self, flow: Cut) {
        let stops = |cut: &Cut| *cut == flow || *cut == Cut { packets: Packets::All, ..flow };
        self.0.healed.wait_while(&mut self.0.now.lock(), |cuts| cuts.iter().any(stops));
    }
}

/// Reads the header of a first request up to its client id. Returns the sender's host, and the bytes.
fn read_sender(client: &mut impl Read) -> io::Result<(i32, Vec<u8>)> {
    // The frame's length, API key, version, correlation id, and the length of the client id.
    let mut head = [0; 14];
    client.read_exact(&mut head)?;
    let [.., high, low] = head;
    let mut id = vec![0; usize::try_from(i16::from_be_bytes([high, low])).unwrap_or(0)];
    client.read_exact(&mut id)?;
    let text = String::from_utf8_lossy(&id);
    let rest = BROKER_PREFIXES.into_iter().find_map(|prefix| text.strip_prefix(prefix));
    let node = rest.and_then(|rest| rest.split('-').next()?.parse().ok());
    Ok((node.unwrap_or(CLIENTS), [head.as_slice(), &id].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::DATA_PORT;

    fn request(client_id: &str) -> Vec<u8> {
        let length = u16::try_from(client_id.len()).unwrap().to_be_bytes();
        [&[0; 12][..], &length, client_id.as_bytes()].concat()
    }

    #[test]
    fn a_follower_is_known_by_its_client_id() {
        let ids = [
            ("headwater-replica-3", 3),
            ("headwater-replica-12-reports", 12),
            ("headwater-shares-2", 2),
            ("kcat", 0),
        ];
        for (id, host) in ids {
            let sent = request(id);
            assert_eq!(read_sender(&mut sent.as_slice()).unwrap(), (host, sent.clone()));
        }
    }

    #[test]
    fn a_cut_holds_back_one_direction_of_one_link_until_it_ends() {
        let proxy = Proxy::default();
        let [front, back] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let address = front.local_addr().unwrap();
        let route = Route {
            from: None,
            to: 1,
            listener: DATA_PORT,
            front: address,
            back: back.local_addr().unwrap(),
        };
        let serving = proxy.clone();
        thread::spawn(move || serving.serve(&front, route));
        let cut = [Cut { from: 1, to: 2, packets: Packets::All }];
        proxy.cut(&cut);
        let [mut cut_off, mut other] = ["headwater-replica-2", "headwater-replica-3"].map(|id| {
            let mut client = TcpStream::connect(address).unwrap();
            client.write_all(&request(id)).unwrap();
            let (mut server, _) = back.accept().unwrap();
            assert_eq!(read_sender(&mut server).unwrap().1, request(id));
            server.write_all(b"answer").unwrap();
            client
        });
        assert_eq!(io::read_to_string(&mut other).unwrap(), "answer");
        cut_off.set_nonblocking(true).unwrap();
        assert_eq!(cut_off.read(&mut [0]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        cut_off.set_nonblocking(false).unwrap();
        proxy.heal(&cut);
        assert_eq!(io::read_to_string(&mut cut_off).unwrap(), "answer");
    }
}
