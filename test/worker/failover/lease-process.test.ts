// The real shoal-lease on both sides, and its fence in a network namespace. The datagrams pass a relay on loopback.
import { execFileSync, spawnSync } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { type Logger, systemClock } from '../../../src/common/index.js'
import type { NetNative } from '../../../src/overlay/native.js'
import { native } from '../../../src/runtime/index.js'
import type { LeaseRequest } from '../../../src/worker/failover/contract.js'
import { type LeaseNative, LeaseProcess } from '../../../src/worker/failover/lease-process.js'
import { freePort } from '../../support/free-port.js'
import { nativeDirectory } from '../../support/native-directory.js'
import { requireRoot } from '../../support/root.js'
import { until } from '../../support/until.js'

test.serial.before(requireRoot)

const LEASE = { volumeId: 'v', leaseId: 'lease', key: 'ab'.repeat(32) }
const [TYPE_OFFSET, GRANT, CHALLENGE] = [7, 2, 3]
const SHORT_MS = 5000
const logger: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger }

async function setUp(t: ExecutionContext, leaseMs: number, timeoutMs = 60_000) {
  t.timeout(300_000)
  const addon = native() as unknown as LeaseNative & NetNative
  const dir = mkdtempSync(join(tmpdir(), 'shoal-lease-'))
  const netns = join(dir, 'netns')
  const socket = createSocket('udp4').bind(0, '127.0.0.1')
  await once(socket, 'listening')
  const ports = { home: await freePort(), standby: await freePort() }
  const pids = { home: 0, standby: 0 }
  const open = (side: keyof typeof ports): LeaseProcess => {
    const netRelay: LeaseNative['netRelay'] = async (...args) => {
      const started = await addon.netRelay(...args)
      pids[side] = started.pid
      return started
    }
    const paths = { program: join(nativeDirectory, 'shoal-lease'), socket: join(dir, side) }
    return new LeaseProcess(
      { ...paths, port: ports[side], peerPort: socket.address().port, leaseMs, renewMs: 2000, timeoutMs },
      { clock: systemClock, logger, native: { ...addon, netRelay } },
    )
  }
  const [home, standby] = [open('home'), open('standby')]
  const relay = { isOpen: true, home: [] as Buffer[], standby: [] as Buffer[], onGrant: (): void => {} }
  const send = (to: keyof typeof ports, datagram: Buffer): void => socket.send(datagram, ports[to], '127.0.0.1')
  socket.on('message', (datagram, { port }) => {
    const isRequest = port === ports.home
    if (relay.isOpen || !isRequest) relay[isRequest ? 'home' : 'standby'].push(datagram)
    if (!relay.isOpen) return
    if (datagram[TYPE_OFFSET] === GRANT) relay.onGrant()
    send(isRequest ? 'standby' : 'home', datagram)
  })
  t.teardown(async () => {
    for (const program of [home, standby]) await program.sync({ requests: [], grants: [] }, false)
    socket.close()
    await addon.netnsDelete(netns)
    rmSync(dir, { recursive: true })
  })
  await addon.netnsCreate(netns, {})
  const links = 'link add v0 type veth peer name v1\nlink set v0 up\nlink set v1 up\n'
  const addresses = 'address add 192.0.2.1/24 dev v0\naddress add 2001:db8::1/64 dev v0 nodad\n'
  execFileSync('nsenter', [`--net=${netns}`, 'ip', '-batch', '-'], { input: links + addresses })
  const request = { ...LEASE, name: 'v', copyId: 'c', standbyAddress: '127.0.0.1', epoch: 1, path: dir, unfenced: [] }
  return {
    ...{ dir, netns, relay, send, pids, open },
    /** A datagram that nftables drops fails with EPERM. The link has both ends in the namespace. */
    sends: (address = '192.0.2.2'): boolean =>
      spawnSync('nsenter', [`--net=${netns}`, 'bash', '-c', `echo >/dev/udp/${address}/9`]).status === 0,
    async request(fields: Partial<LeaseRequest> = {}, program = home) {
      const { requests } = await program.sync(
        { requests: [{ ...request, fenced: [netns], ...fields }], grants: [] },
        false,
      )
      return requests.get(LEASE.leaseId)!
    },
    async grant(claimedEpoch = 0) {
      const { grants } = await standby.sync({ requests: [], grants: [{ ...LEASE, claimedEpoch }] }, false)
      return grants.get(LEASE.leaseId)!
    },
  }
}

test.serial('packets pass only with a lease, which a late grant does not extend', async (t) => {
  const { sends, request, grant, relay, pids, netns } = await setUp(t, SHORT_MS)
  t.true(sends())
  t.like(await request(), { grantedEpoch: null, fenceError: '' })
  t.deepEqual(['192.0.2.2', '2001:db8::2', '127.0.0.1'].map(sends), [false, false, true])
  await grant()
  await until('the fence opens', () => sends() && sends('2001:db8::2'))

  relay.onGrant = () => {
    process.kill(pids.home, 'SIGSTOP')
    relay.isOpen = false
  }
  await until('a grant waits in the socket', () => !relay.isOpen)
  await setTimeout(SHORT_MS)
  const sendsWhileStopped = sends()
  process.kill(pids.home, 'SIGCONT')
  t.false(sendsWhileStopped)
  t.true((await request()).sinceGrantMs >= SHORT_MS - 10)
  t.false(sends())

  Object.assign(relay, { isOpen: true, onGrant() {} })
  await until('the fence opens again', () => sends())
  await grant(1)
  await setTimeout(SHORT_MS)
  t.false(sends(), 'a claimed epoch is not granted')
  await request({ fenced: [], unfenced: [netns] })
  t.true(sends())
})

test.serial('replayed, altered and truncated datagrams renew nothing', async (t) => {
  const { sends, request, grant, relay, send } = await setUp(t, SHORT_MS)
  await Promise.all([request(), grant()])
  await until('the fence opens', () => sends())
  relay.isOpen = false
  await setTimeout(SHORT_MS)
  await grant()
  const beganMs = performance.now()
  await setTimeout(50)
  const grants = relay.standby.splice(0).filter((datagram) => datagram[TYPE_OFFSET] === GRANT)
  for (const datagram of grants) send('home', datagram)
  for (const datagram of relay.home) send('standby', datagram)
  const challenge = await until('the standby responds', () =>
    relay.standby.findLast((d) => d[TYPE_OFFSET] === CHALLENGE),
  )
  // It has the current challenge, but the signature of a response.
  send('standby', Buffer.from(challenge).fill(1, TYPE_OFFSET, TYPE_OFFSET + 1))
  send('standby', challenge.subarray(0, 20))
  await setTimeout(200)
  const elapsedMs = performance.now() - beganMs
  t.true((await grant()).sinceGrantMs >= elapsedMs - 10)
  t.true((await request()).sinceGrantMs >= elapsedMs - 10)
  t.false(sends())
})

test.serial(
  'the next daemon takes the program over, and a killed one is replaced without closing the fence',
  async (t) => {
    const { sends, request, grant, relay, pids, open, dir } = await setUp(t, 600_000)
    await Promise.all([request(), grant()])
    await until('the fence opens', () => sends())
    relay.isOpen = false
    t.like(await request({}, open('home')), { grantedEpoch: 1 })
    process.kill(pids.home, 'SIGKILL')
    t.like(await request(), { grantedEpoch: null, fenceError: '' })
    t.true(sends())
    relay.isOpen = true
    await until('it renews', async () => {
      const { grantedEpoch, fenceError } = await request()
      return grantedEpoch === 1 && fenceError === ''
    })
    await until('it reports a missing volume', async () => (await request({ path: join(dir, 'gone') })).hasVolumeFailed)
  },
)

test.serial('a program that hangs is killed and replaced', async (t) => {
  const { request, pids } = await setUp(t, SHORT_MS, 2000)
  const answers = () => until('the program answers', () => request().catch(() => null))
  await answers()
  const stopped = pids.home
  process.kill(stopped, 'SIGSTOP')
  await answers()
  t.not(pids.home, stopped)
  await native().pidfdWait(stopped, 0)
})
