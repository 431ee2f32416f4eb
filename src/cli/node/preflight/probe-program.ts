import { PREFLIGHT_PAYLOAD } from '../../../common/rules/data-path-probes.js'

/**
 * The program that sends and receives probes on a host. It uses only perl-base, which is an essential package of Debian
 * and Ubuntu, writes no file, and needs root for its packet sockets.
 *
 * Its arguments are a random token, which marks the probes of one command, and PURPOSE/PROTOCOL/PORT for each port to bind.
 *
 *     output: listening PURPOSE PORT | in-use PURPOSE | capturing, and then: ready
 *     input:  INDEX PROTOCOL ADDRESS PORT PURPOSE for each probe, and then: send
 *     output: connected INDEX SOURCE | received INDEX SOURCE | captured INDEX SOURCE | unsent INDEX, and then: sent
 *     input:  end of file
 *     output: done
 */
export const PROBE_PROGRAM = String.raw`
use strict;
use IO::Handle;
use IO::Select;
use POSIX ();
use Socket qw(:DEFAULT :addrinfo inet_ntop IPPROTO_IPV6 IPV6_V6ONLY MSG_DONTWAIT);
use constant { AF_PACKET => 17, ATTACH_FILTER => 26, SNDBUFFORCE => 32, RCVBUFFORCE => 33, BUFFER_BYTES => 1 << 22 };
use constant { CONNECT_SECONDS => 4, CONNECTIONS_MAX => 400, UDP_ROUNDS => 5, ROUND_SECONDS => 0.2 };

$| = 1;
$SIG{PIPE} = "IGNORE";
# Releases the ports even if the SSH connection hangs.
alarm 180;
my ($token, @ports) = @ARGV;
my $prefix = "${PREFLIGHT_PAYLOAD.prefix}";
my $readers = IO::Select->new;
my $connecting = IO::Select->new;
my (%on_readable, %connections, %bound, %reported, @tcp, @udp);
my ($input, $state, $rounds, $next_round, $end) = ("", "reading", 0, 0, 0);

sub now { (POSIX::times())[0] / POSIX::sysconf(POSIX::_SC_CLK_TCK()) }
sub address_of { (getnameinfo($_[0], NI_NUMERICHOST, NIx_NOSERV))[1] }
sub resolve { (getaddrinfo($_[0], $_[1], { socktype => SOCK_STREAM }))[1] }
sub watch { $readers->add($_[0]); $on_readable{fileno $_[0]} = $_[1] }

sub report {
  my ($event, $payload, $source) = @_;
  print "$event $1 $source\n" if $payload =~ /^$prefix $token (\d+)\n/ && !$reported{"$event $1"}++;
}

sub accept_connection {
  my $peer = accept(my $socket, $_[0]) or return;
  watch($socket, sub {
    sysread($socket, my $payload, 256);
    report("received", $payload, address_of($peer));
    $readers->remove($socket);
    close $socket;
  });
}

sub receive_datagram {
  my $peer = recv($_[0], my $payload, 256, 0) or return;
  report("received", $payload, address_of($peer));
}

sub listen_on {
  my ($purpose, $protocol, $port) = split "/", $_[0];
  my $is_tcp = $protocol eq "tcp";
  # An IPv6 socket accepts both families. It cannot be created if the kernel has no IPv6.
  for my $any (map { resolve($_, $port) } "::", "0.0.0.0") {
    socket(my $socket, $any->{family}, $is_tcp ? SOCK_STREAM : SOCK_DGRAM, 0) or next;
    setsockopt($socket, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    setsockopt($socket, SOL_SOCKET, SO_REUSEADDR, 1) if $is_tcp;
    setsockopt($socket, SOL_SOCKET, $_, BUFFER_BYTES) for SNDBUFFORCE, RCVBUFFORCE;
    bind($socket, $any->{addr}) && (!$is_tcp || listen($socket, SOMAXCONN)) or return print "in-use $purpose\n";
    $socket->blocking(0);
    watch($socket, $is_tcp ? \&accept_connection : \&receive_datagram);
    $bound{$purpose} = $socket;
    return printf "listening %s %d\n", $purpose, unpack("x2 n", getsockname $socket);
  }
}

# Opens a packet socket. Its BPF filter passes only packets whose payload begins like that of a probe.
sub capture {
  my ($ether_type, $family, $source_at, $source_length, $payload_at) = @_;
  socket(my $socket, AF_PACKET, SOCK_DGRAM, unpack("S", pack("n", $ether_type))) or return 0;
  my @load_word = (0x20, 0, 0, $payload_at);
  my @skip_unless_equal = (0x15, 0, 1, unpack("N", $prefix));
  my @accept = (0x06, 0, 0, 256);
  my @drop = (0x06, 0, 0, 0);
  my $filter = pack("(SCCL)*", @load_word, @skip_unless_equal, @accept, @drop);
  setsockopt($socket, SOL_SOCKET, ATTACH_FILTER, pack("S x![P] P", 4, $filter)) or return 0;
  setsockopt($socket, SOL_SOCKET, RCVBUFFORCE, BUFFER_BYTES);
  watch($socket, sub {
    recv($socket, my $packet, 256, MSG_DONTWAIT);
    return if length $packet <= $payload_at;
    report("captured", substr($packet, $payload_at), inet_ntop($family, substr($packet, $source_at, $source_length)));
  });
  return 1;
}

sub read_input {
  if (!sysread(STDIN, $input, 65536, length $input)) {
    $readers->remove(\*STDIN);
    $end = now() + CONNECT_SECONDS;
    return $state = "ending";
  }
  while ($input =~ s/^(.*)\n//) {
    my ($index, $protocol, $address, $port, $purpose) = split " ", $1;
    return $state = "sending" if $index eq "send";
    my $target = resolve($address, $port) or next;
    my $probe = { %$target, purpose => $purpose, payload => pack("A${PREFLIGHT_PAYLOAD.bytes}", "$prefix $token $index\n") };
    push @{ $protocol eq "tcp" ? \@tcp : \@udp }, $probe;
  }
}

sub send_datagram {
  my ($probe) = @_;
  # Only VXLAN has random source ports. Stateful firewalls pass the other protocols as replies.
  my $socket = $probe->{purpose} =~ /vxlan|control/ ? undef : $bound{$probe->{purpose}};
  $socket or socket($socket, $probe->{family}, SOCK_DGRAM, 0) or return;
  send($socket, $probe->{payload}, MSG_DONTWAIT, $probe->{addr}) and return;
  report("unsent", $probe->{payload}, "") if $!{EPERM};
}

sub start_connection {
  my ($probe) = @_;
  socket(my $socket, $probe->{family}, SOCK_STREAM, 0) or return;
  $socket->blocking(0);
  connect($socket, $probe->{addr}) or $!{EINPROGRESS} or return;
  $connections{fileno $socket} = { %$probe, deadline => now() + CONNECT_SECONDS };
  $connecting->add($socket);
}

sub end_connection {
  my ($socket) = @_;
  my $payload = $connections{fileno $socket}{payload};
  report("connected", $payload, address_of(getsockname $socket)) if syswrite($socket, $payload);
  $connecting->remove($socket);
  close $socket;
}

sub send_probes {
  start_connection(shift @tcp) while @tcp && $connecting->count < CONNECTIONS_MAX;
  end_connection($_) for grep { $connections{fileno $_}{deadline} < now() } $connecting->handles;
  return if now() < $next_round;
  if (@udp && $rounds++ < UDP_ROUNDS) {
    send_datagram($_) for @udp;
    $next_round = now() + ROUND_SECONDS;
  } elsif (!@tcp && !$connecting->count) {
    $state = "sent";
    print "sent\n";
  }
}

print "\n";
listen_on($_) for @ports;
print "capturing\n" if capture(0x0800, AF_INET, 12, 4, 28) && capture(0x86dd, AF_INET6, 8, 16, 48);
watch(\*STDIN, \&read_input);
print "ready\n";
while (1) {
  send_probes() if $state eq "sending";
  my ($readable, $writable) = IO::Select->select($readers, $connecting, undef, ROUND_SECONDS);
  # Probes that have arrived are still read, for a limited time.
  last if $state eq "ending" && (!$readable || now() > $end);
  end_connection($_) for @{ $writable || [] };
  $on_readable{fileno $_}->($_) for @{ $readable || [] };
}
print "done\n";
`
