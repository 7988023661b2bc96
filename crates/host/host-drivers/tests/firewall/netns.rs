//! Network namespaces that act as host, containers and neighbour. Sockets are created on threads that have entered a
//! namespace, and stay in that namespace.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use socket2::{Domain, Protocol, Socket, Type};

static NEXT_TOPOLOGY: AtomicU32 = AtomicU32::new(0);

/// Result of a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectOutcome {
    Open,
    /// Rejected immediately by a rule.
    Refused,
    /// No response before the timeout.
    TimedOut,
}

/// A TCP segment without payload.
pub(crate) struct Segment {
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    pub(crate) flags: u8,
}

impl Segment {
    pub(crate) const FIN: u8 = 0x01;
    pub(crate) const SYN: u8 = 0x02;
    pub(crate) const PUSH: u8 = 0x08;
    pub(crate) const ACK: u8 = 0x10;

    fn bytes(&self) -> Vec<u8> {
        let mut header = Vec::from(self.from.port().to_be_bytes());
        header.extend(self.to.port().to_be_bytes());
        header.extend([0, 0, 0, 1, 0, 0, 0, 1, 5 << 4, self.flags, 0xFF, 0xFF, 0, 0, 0, 0]);
        let (IpAddr::V4(from), IpAddr::V4(to)) = (self.from.ip(), self.to.ip()) else {
            panic!("{} and {} are not both IPv4", self.from, self.to);
        };
        // The checksum covers the pseudo-header: addresses, protocol and length.
        let checksummed = [&from.octets()[..], &to.octets(), &[0, 6, 0, 20], &header].concat();
        let sum: u32 = checksummed.chunks(2).map(|two| u32::from(u16::from_be_bytes([two[0], two[1]]))).sum();
        let folded = (sum & 0xFFFF) + (sum >> 16);
        let folded = u16::try_from((folded & 0xFFFF) + (folded >> 16)).unwrap();
        header[16..18].copy_from_slice(&(!folded).to_be_bytes());
        header
    }
}

/// One host with its containers and neighbour. The namespaces are deleted on drop.
pub(crate) struct Topology {
    prefix: String,
    /// Keeps the listening sockets open.
    _listeners: Vec<TcpListener>,
}

const NODES: [&str; 6] = ["host", "c1", "c2", "d1", "x1", "world"];

/// Container name, bridge number and last address octet.
const CONTAINERS: [(&str, u8, u8); 4] = [("c1", 1, 2), ("c2", 1, 3), ("d1", 2, 2), ("x1", 9, 2)];

impl Topology {
    pub(crate) fn new() -> Self {
        assert!(nix::unistd::geteuid().is_root(), "network namespaces need root");
        let number = NEXT_TOPOLOGY.fetch_add(1, Ordering::Relaxed);
        let prefix = format!("mt{}-{number}", std::process::id());
        let mut topology = Self { prefix, _listeners: Vec::new() };
        for node in NODES {
            topology.ip(&format!("netns add {}", topology.name(node)));
            topology.ip(&format!("-n {} link set lo up", topology.name(node)));
        }
        topology.wire_containers();
        topology.wire_neighbour();
        topology.sysctl("net.ipv4.ip_forward=1");
        topology._listeners = topology.listeners();
        topology
    }

    fn name(&self, node: &str) -> String {
        format!("{}-{node}", self.prefix)
    }

    fn wire_containers(&self) {
        let host = self.name("host");
        for n in [1, 2, 9] {
            let bridge = format!("mst000000000{n}");
            self.ip(&format!("-n {host} link add {bridge} type bridge"));
            self.ip(&format!("-n {host} addr add 10.208.{n}.1/24 dev {bridge}"));
            self.ip(&format!("-n {host} link set {bridge} up"));
        }
        for (node, n, last) in CONTAINERS {
            let inner = self.name(node);
            self.ip(&format!("-n {host} link add v{node} type veth peer name eth0 netns {inner}"));
            self.ip(&format!("-n {host} link set v{node} master mst000000000{n} up"));
            self.ip(&format!("-n {inner} addr add 10.208.{n}.{last}/24 dev eth0"));
            self.ip(&format!("-n {inner} link set eth0 up"));
            self.ip(&format!("-n {inner} route add default via 10.208.{n}.1"));
        }
    }

    /// Connects the neighbour. It also has an address in the managed range, like a container on another host.
    fn wire_neighbour(&self) {
        let (host, inner) = (self.name("host"), self.name("world"));
        self.ip(&format!("-n {host} link add up0 type veth peer name eth0 netns {inner}"));
        self.ip(&format!("-n {host} addr add 192.0.2.1/24 dev up0"));
        self.ip(&format!("-n {host} link set up0 up"));
        self.ip(&format!("-n {inner} addr add 192.0.2.2/24 dev eth0"));
        self.ip(&format!("-n {inner} addr add 10.223.0.1/32 dev lo"));
        self.ip(&format!("-n {inner} link set eth0 up"));
        self.ip(&format!("-n {inner} route add 10.208.0.0/16 via 192.0.2.1"));
        self.ip(&format!("-n {host} route add 10.223.0.1/32 via 192.0.2.2"));
    }

    fn listeners(&self) -> Vec<TcpListener> {
        let nodes = [
            ("host", &[22, 53][..]),
            ("c1", &[80]),
            ("c2", &[80]),
            ("d1", &[80]),
            ("x1", &[80]),
            ("world", &[80]),
        ];
        let mut all = Vec::new();
        for (node, ports) in nodes {
            for port in ports {
                let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, *port));
                all.push(self.in_namespace(node, move || TcpListener::bind(address).unwrap()));
            }
        }
        all
    }

    fn ip(&self, args: &str) {
        let output = Command::new("ip").args(args.split(' ')).output().expect("iproute2 is installed");
        assert!(output.status.success(), "ip {args}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn sysctl(&self, setting: &str) {
        let (name, value) = setting.split_once('=').unwrap();
        let (path, value) = (format!("/proc/sys/{}", name.replace('.', "/")), value.to_owned());
        self.in_namespace("host", move || {
            // /proc/sys/net refers to the namespace of the thread that opens it.
            std::fs::write(path, value).unwrap();
        });
    }

    /// Runs `work` on a new thread in the node's namespace.
    pub(crate) fn in_namespace<T: Send + 'static>(
        &self,
        node: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let namespace = File::open(format!("/run/netns/{}", self.name(node))).unwrap();
        let handle = thread::spawn(move || {
            setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
            work()
        });
        handle.join().unwrap()
    }

    /// Tries to connect. After a burst of six, the kernel rate-limits rejections to one per second and peer, so the
    /// timeout covers the SYN retransmissions after 1 and 3 s.
    pub(crate) fn connect(&self, from: &str, to: SocketAddr) -> ConnectOutcome {
        self.connect_from_port(from, 0, to)
    }

    /// Like `connect`, from the given source port; 0 picks any.
    pub(crate) fn connect_from_port(&self, from: &str, port: u16, to: SocketAddr) -> ConnectOutcome {
        self.in_namespace(from, move || {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into()).unwrap();
            match socket.connect_timeout(&to.into(), Duration::from_millis(3_500)) {
                Ok(()) => ConnectOutcome::Open,
                Err(error) if error.kind() == io::ErrorKind::TimedOut => ConnectOutcome::TimedOut,
                // EHOSTUNREACH, caused by an ICMP "administratively prohibited" reply.
                Err(error) if error.raw_os_error() == Some(113) => ConnectOutcome::Refused,
                Err(error) => panic!("{to}: {error}"),
            }
        })
    }

    /// Sends one segment that belongs to no connection.
    pub(crate) fn send(&self, from: &str, segment: &Segment) {
        let (bytes, to) = (segment.bytes(), segment.to);
        self.in_namespace(from, move || {
            let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap();
            socket.send_to(&bytes, &to.into()).unwrap();
        });
    }

    /// Whether an echo request is answered.
    pub(crate) fn pings(&self, from: &str, to: [u8; 4]) -> bool {
        self.in_namespace(from, move || {
            let socket = Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::ICMPV4)).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
            let request = [8, 0, 0xF7, 0xFF, 0, 0, 0, 0];
            socket.send_to(&request, &SocketAddr::from((to, 0)).into()).unwrap();
            let mut reply = [0; 64];
            let length = io::Read::read(&mut &socket, &mut reply).unwrap_or(0);
            length >= 21 && reply[20] == 0
        })
    }
}

impl Drop for Topology {
    fn drop(&mut self) {
        for node in NODES {
            let _ = Command::new("ip").args(["netns", "del", &self.name(node)]).output();
        }
    }
}
