import { createPrivateKey, createPublicKey, diffieHellman } from 'node:crypto'
import test from 'ava'
import { ClusterMember } from '#proto'
import { joinHostPort } from '../../../src/common/host-port.js'
import {
  generateKey,
  tunnelAddress,
  tunnelConfig,
  tunnelPeers,
} from '../../../src/overlay/encryption/wireguard-keys.js'

test('keys are those of WireGuard: two of them come to the same secret', (t) => {
  const [a, b] = [generateKey(), generateKey()]
  const url = (text: string): string => Buffer.from(text, 'base64').toString('base64url')
  const shared = (own: typeof a, other: typeof a): string =>
    diffieHellman({
      privateKey: createPrivateKey({
        format: 'jwk',
        key: { kty: 'OKP', crv: 'X25519', x: url(own.public), d: url(own.secret) },
      }),
      publicKey: createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'X25519', x: url(other.public) } }),
    }).toString('hex')
  t.is(shared(a, b), shared(b, a))
  t.is(Buffer.from(a.public, 'base64').length, 32)
})

test('a tunnel knows the others by their keys of that slot', (t) => {
  t.is(tunnelAddress(65000, 1), '198.19.253.232')
  const key = { secret: 'S', public: 'P' }
  const peers = [
    { index: 2, address: '10.0.0.2', keys: ['A', 'B'] },
    { index: 3, address: '10.0.0.3', keys: [] },
  ]
  t.deepEqual(tunnelConfig(1, key, peers, 4789), {
    privateKey: 'S',
    listenPort: 4791,
    peers: [{ publicKey: 'B', allowedIp: '198.19.0.2', endpoint: { host: '10.0.0.2', port: 4791 }, keepaliveS: 0 }],
  })
})

const member = (ingressIndex: number, dataPathAddress: string, isBehindNat = false): ClusterMember =>
  ClusterMember.create({ ingressIndex, dataPathAddress, isBehindNat, dataPathKeys: ['A', 'B'] })

/** The endpoints and keepalive intervals in the configuration of the first member. */
const endpoints = (...members: ClusterMember[]): string[] =>
  tunnelConfig(0, { secret: 'S', public: 'P' }, tunnelPeers(members[0]!, members), 4789).peers.map(
    ({ endpoint, keepaliveS }) => `${endpoint ? joinHostPort(endpoint) : 'none'} ${keepaliveS}`,
  )

test('a node behind NAT keeps its tunnels open, and only nodes behind NAT send to its local address', (t) => {
  const [server, pc1, pc2] = [member(1, '203.0.113.1'), member(2, '10.0.0.2', true), member(3, '10.0.0.3', true)]
  t.deepEqual(endpoints(server, pc1), ['none 0'])
  t.deepEqual(endpoints(pc1, server), ['203.0.113.1:4790 25'])
  t.deepEqual(endpoints(pc1, pc2), ['10.0.0.3:4790 25'])
})

test('a node that reports an address inside the tunnels is no peer', (t) => {
  t.deepEqual(endpoints(member(1, '203.0.113.1'), member(2, tunnelAddress(2, 0))), [])
})
