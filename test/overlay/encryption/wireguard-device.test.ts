// The two protocols that configure WireGuard. test/integration/data-path.test.ts has the real implementation.
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { hasKernelWireGuard, KernelDevice } from '../../../src/overlay/encryption/kernel-device.js'
import { UserspaceDevice } from '../../../src/overlay/encryption/userspace-device.js'
import { type PeerConfig, syncDevice } from '../../../src/overlay/encryption/wireguard-device.js'
import { NetlinkAttributes, readMessages } from '../../../src/overlay/firewall/netlink-reader.js'
import { loadNetNative, type NetNative } from '../../../src/overlay/native.js'
import { temporaryDir } from '../../worker/support.js'

const hexKey = (byte: number): string => Buffer.alloc(32, byte).toString('hex')
const key = (byte: number): string => Buffer.alloc(32, byte).toString('base64')
const bytes = (hex: string): Buffer => Buffer.from(hex.replaceAll(/\s/g, ''), 'hex')
const PEERS: readonly PeerConfig[] = [
  { publicKey: key(2), allowedIp: '198.18.0.2', endpoint: { host: '192.0.2.2', port: 4790 }, keepaliveS: 25 },
  { publicKey: key(3), allowedIp: null, endpoint: { host: '2001:db8::3', port: 4790 }, keepaliveS: 0 },
  { publicKey: key(4), allowedIp: null, endpoint: null, keepaliveS: 0 },
]
const CONFIG = { privateKey: key(1), listenPort: 4790, peers: PEERS }

/** A kernel that answers each dump with `dump`, and keeps the attributes of other requests. */
function kernel(dump = ''): { device: KernelDevice; requests: Buffer[] } {
  const requests: Buffer[] = []
  const netGeneric: NetNative['netGeneric'] = async ({ isDump }, attributes) => {
    if (!isDump) requests.push(Buffer.from(attributes))
    return bytes(isDump ? dump : '')
  }
  return { device: new KernelDevice({ netGeneric }, 'wg0'), requests }
}

/** Two messages: the port 4790 and a peer with a handshake, and then one without. */
const DUMP = `5c000000 1500 0200 00000000 00000000 00010000 0600 0600 b612 0000
  4000 0880 3c00 0080 2400 0100 ${hexKey(2)} 1400 0600 0102030400000000 0000000000000000
  54000000 1500 0200 00000000 00000000 00010000
  4000 0880 3c00 0080 2400 0100 ${hexKey(9)} 1400 0600 0000000000000000 0000000000000000`
const STATE = {
  listenPort: 4790,
  peers: [
    { publicKey: key(2), hasHandshake: true },
    { publicKey: key(9), hasHandshake: false },
  ],
}

test('the kernel gets the attributes of linux/wireguard.h, and loses only the peers that are not wanted', async (t) => {
  const { device, requests } = kernel(DUMP)
  t.deepEqual(await device.read(), STATE)
  await syncDevice(device, CONFIG)
  const name = '0800 0200 77673000'
  const noKeepalive = '0600 0500 0000 0000'
  t.deepEqual(requests, [
    bytes(`${name} 2400 0300 ${hexKey(1)}`),
    bytes(`${name} 3001 0880
      3000 0080 2400 0100 ${hexKey(9)} 0800 0300 01000000
      6c00 0080 2400 0100 ${hexKey(2)} 0800 0300 02000000 1400 0400 0200 12b6 c0000202 0000000000000000
        0600 0500 1900 0000 2000 0980 1c00 0080 0600 0100 0200 0000 0800 0200 c6120002 0500 0300 20000000
      5800 0080 2400 0100 ${hexKey(3)} 0800 0300 02000000
        2000 0400 0a00 12b6 00000000 20010db8000000000000000000000003 00000000 ${noKeepalive}
      3800 0080 2400 0100 ${hexKey(4)} 0800 0300 02000000 ${noKeepalive}`),
  ])
})

test('the peers of a large swarm are split, since an attribute has at most 65535 bytes', async (t) => {
  const { device, requests } = kernel()
  const peers = Array.from({ length: 2000 }, () => ({ ...PEERS[1]!, allowedIp: '198.18.0.3' }))
  await syncDevice(device, { ...CONFIG, peers })
  const [first, ...others] = requests.map((request) => new NetlinkAttributes(request))
  t.is(first!.bytes(6).readUInt16LE(), 4790)
  t.is(others.flatMap((attributes) => attributes.list(8)).length, 2000)
})

test('a kernel has WireGuard if it knows the family, and this process may use it', async (t) => {
  const has = (code: string): Promise<boolean> =>
    hasKernelWireGuard({ netGeneric: () => Promise.reject(Object.assign(new Error(code), { code })) })
  t.deepEqual(await Promise.all(['ENODEV', 'ENOENT', 'EPERM'].map(has)), [true, false, false])
  await t.throwsAsync(has('ENOMEM'))
})

test('the addon finds a family of generic netlink by its name, and reports its errors', async (t) => {
  const { netGeneric } = loadNetNative()
  const getFamily = { family: 'nlctrl', version: 1, command: 3, isDump: true }
  const names = readMessages(await netGeneric(getFamily, Buffer.of())).map(({ attributes }) => attributes.text(2))
  t.true(names.includes('nlctrl'))
  await t.throwsAsync(netGeneric({ ...getFamily, isDump: false }, Buffer.of()), { code: 'EINVAL' })
  await t.throwsAsync(netGeneric({ ...getFamily, family: 'shoal-none' }, Buffer.of()), { code: 'ENOENT' })
})

/** A socket that gives these responses, and keeps the requests. */
async function userspace(t: ExecutionContext, responses: string[]): Promise<[UserspaceDevice, string[]]> {
  const path = join(await temporaryDir(t), 'wg0.sock')
  const requests: string[] = []
  const server = createServer({ allowHalfOpen: true }, async (socket) => {
    requests.push(await text(socket.iterator({ destroyOnReturn: false })))
    socket.end(responses.shift()!)
  })
  await once(server.listen(path), 'listening')
  t.teardown(() => void server.close())
  return [new UserspaceDevice(path), requests]
}

test('wireguard-go gets the same by its socket', async (t) => {
  const peer = (byte: number, seconds: number): string =>
    `public_key=${hexKey(byte)}\nlast_handshake_time_sec=${seconds}`
  const state = `listen_port=4790\n${peer(2, 1700000000)}\n${peer(9, 0)}\nerrno=0\n\n`
  const [device, requests] = await userspace(t, [state, state, 'errno=0\n\n'])
  t.deepEqual(await device.read(), STATE)
  await syncDevice(device, CONFIG)
  const expected = `set=1 private_key=${hexKey(1)} public_key=${hexKey(9)} remove=true
    public_key=${hexKey(2)} endpoint=192.0.2.2:4790 persistent_keepalive_interval=25 replace_allowed_ips=true allowed_ip=198.18.0.2/32
    public_key=${hexKey(3)} endpoint=[2001:db8::3]:4790 persistent_keepalive_interval=0 replace_allowed_ips=true
    public_key=${hexKey(4)} persistent_keepalive_interval=0 replace_allowed_ips=true`
  t.deepEqual(requests.slice(1), ['get=1\n\n', `${expected.replaceAll(/\s+/g, '\n')}\n\n`])
})

test('an error of wireguard-go is reported, and so is a missing response', async (t) => {
  const [device] = await userspace(t, ['errno=0\n\n', 'errno=-98\n\n', ''])
  await t.throwsAsync(syncDevice(device, CONFIG), { code: 'tunnel', message: /address already in use/ })
  await t.throwsAsync(device.read(), { code: 'tunnel', message: /closed the connection/ })
})
