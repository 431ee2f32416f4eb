// Nodes whose clocks do not agree. TLS judges by this machine's clock, so the manager is the one that is years off.
import test, { type ExecutionContext } from 'ava'
import { CA, Control, type Empty, GetRootCertificateResponse, ListRequest } from '#proto'
import { callUnary, dialGrpc, listenGrpc, serviceDefinition, unary } from '../../../src/common/grpc/index.js'
import { nullLogger, systemClock } from '../../../src/common/index.js'
import {
  checkRoot,
  createCaClient,
  createRoot,
  diagnoseCertificateTime,
  newJoinToken,
  newSigningRequest,
  readIdentity,
  rejectedCertificateLogger,
  signLeaf,
} from '../../../src/manager/ca/index.js'
import { timestamp } from '../../../src/manager/ca/server.js'

const DAY = 24 * 3_600_000
const YEAR = 365 * DAY

/** The root is as old as the world here: only the leaf of `nowMs` is out of time. */
async function identityAt(root: Awaited<ReturnType<typeof createRoot>>, nowMs: number, role: 'manager' | 'worker') {
  const { csr, key } = await newSigningRequest()
  const about = { nodeId: 'n1', clusterId: 'c1', role, nowMs, expiryMs: 90 * DAY }
  return readIdentity({ key, cert: await signLeaf(root, csr, about), ca: root.cert })
}

/** A manager whose clock is `aheadMs` ahead of ours. */
async function managerAhead(t: ExecutionContext, aheadMs: number, tellsTime = true) {
  const nowMs = systemClock.now() + aheadMs
  const root = await createRoot(systemClock.now() - 10 * YEAR)
  const server = await listenGrpc({
    host: '127.0.0.1',
    port: 0,
    identity: await identityAt(root, nowMs, 'manager'),
    register: (s) =>
      s.addService(serviceDefinition(CA), {
        GetRootCertificate: unary<Empty, GetRootCertificateResponse>(async () =>
          GetRootCertificateResponse.create({
            cert: Buffer.from(root.cert),
            now: tellsTime ? timestamp(nowMs) : null,
          }),
        ),
      }),
  })
  t.teardown(() => server.close(0))
  return { remote: `127.0.0.1:${server.port}`, root, token: newJoinToken(root.cert), year: yearOf(nowMs) }
}

const yearOf = (ms: number): string => new Date(ms).toISOString().slice(0, 4)
const ca = createCaClient({ clock: systemClock })
const thisYear = yearOf(systemClock.now())

for (const [name, aheadMs] of [
  ['behind', -8 * YEAR],
  ['ahead', 8 * YEAR],
] as const)
  test(`joining a manager whose clock is years ${name} is refused with what both clocks say`, async (t) => {
    const { remote, token, year } = await managerAhead(t, aheadMs)
    const error = await t.throwsAsync(ca.join({ remote, token, availability: 0 }))
    t.regex(error!.message, new RegExp(`^this host's clock says ${thisYear}-.* manager at ${remote} ${year}-`))
    t.regex(error!.message, /timedatectl set-ntp true/)
    t.notRegex(error!.message, /leave/)
  })

test('a manager that does not report its time: the certificate and this clock are named', async (t) => {
  const { remote, token } = await managerAhead(t, 8 * YEAR, false)
  await t.throwsAsync(ca.join({ remote, token, availability: 0 }), {
    message: new RegExp(`certificate is not yet valid by this host's clock, which says ${thisYear}-.*timedatectl`),
  })
})

test('a renewal that a manager refuses for the time names the clocks', async (t) => {
  // Its own certificate is in order here, ours is none to it: it breaks the connection off without a word.
  const { remote, root } = await managerAhead(t, 60 * DAY)
  const identity = await identityAt(root, systemClock.now() - 100 * DAY, 'worker')
  await t.throwsAsync(ca.renew({ remotes: [remote], identity }), { message: /^this host's clock says .*, that of the/ })
})

test("a manager's log names the address that it refuses for the time, not at each attempt", async (t) => {
  const root = await createRoot(systemClock.now() - 10 * YEAR)
  const lines: object[] = []
  const log = rejectedCertificateLogger({
    clock: systemClock,
    logger: { ...nullLogger, warn: (message, fields) => lines.push({ message, ...fields }) },
  })
  let refusals = 0
  const server = await listenGrpc({
    host: '127.0.0.1',
    port: 0,
    identity: await identityAt(root, systemClock.now(), 'manager'),
    register: () => {},
    onCertificateOutsideValidity: (address) => {
      refusals++
      log(address)
    },
  })
  t.teardown(() => server.close(0))
  for (const years of [-8, 8]) {
    const identity = await identityAt(root, systemClock.now() + years * YEAR, 'worker')
    const client = dialGrpc({ address: `127.0.0.1:${server.port}`, identity })
    await t.throwsAsync(callUnary(client, Control.List, ListRequest.create(), { deadlineMs: 5000 }))
    client.close()
  }
  t.true(refusals >= 2)
  t.is(lines.length, 1)
  t.like(lines[0], { address: '127.0.0.1' })
})

test('any call between nodes names the clock where a certificate is out of its time', async (t) => {
  const { remote, root } = await managerAhead(t, -8 * YEAR)
  const client = dialGrpc({ address: remote, identity: await identityAt(root, systemClock.now(), 'worker') })
  t.teardown(() => client.close())
  await t.throwsAsync(callUnary(client, Control.List, ListRequest.create(), { deadlineMs: 5000 }), {
    message: new RegExp(`certificate has expired by this host's clock, which says ${thisYear}-`),
  })
})

test('a manager with a clock of before the cluster was made issues nothing', async (t) => {
  const root = await createRoot(systemClock.now())
  await t.throwsAsync(identityAt(root, Date.parse('1970-01-02T00:00:00Z'), 'manager'), {
    message: /^this manager's clock says 1970-01-02T00:00:00Z, before the cluster was created/,
  })
  t.throws(() => checkRoot(root, 0), {
    message: /valid from .* only, and this manager's clock says 1970-01-01T00:00:00Z$/,
  })
})

test('the diagnosis on a node: its clock, another clock, or an expired certificate', (t) => {
  const at = (text: string): number => Date.parse(text)
  const certificate = { validFromMs: at('2026-03-01'), expiresAtMs: at('2026-06-01') }
  const say = (now: string, manager: string | null): string =>
    diagnoseCertificateTime({
      nowMs: at(now),
      certificate,
      manager: manager === null ? null : { address: '10.0.0.1:2377', nowMs: at(manager) },
    })
  const clocks = /^this host's clock says 2019-01-01T00:00:00Z, that of the manager at 10\.0\.0\.1:2377 2026-04-01/
  t.regex(say('2019-01-01', '2026-04-01'), clocks)
  t.regex(say('2040-01-01', '2026-04-01'), /^this host's clock says 2040-/)
  t.regex(say('2026-04-01', '2019-01-01'), /^this host's clock says 2026-04-01.* 2019-/, 'the manager is the wrong one')
  for (const wrongClock of [
    say('2019-01-01', '2026-04-01'),
    say('2040-01-01', '2026-04-01'),
    say('2019-01-01', null),
  ]) {
    t.regex(wrongClock, /timedatectl/)
    t.notRegex(wrongClock, /swarm leave/)
  }
  t.regex(say('2019-01-01', null), /^this host's clock says 2019-.* valid from 2026-03-01T00:00:00Z only: set it/)
  const expired = say('2026-07-01', '2026-07-01')
  t.regex(expired, /^the certificate of this node expired on 2026-06-01T00:00:00Z: to rejoin .* swarm join --token/)
  t.notRegex(expired, /clock/)
  t.regex(say('2026-07-01', null), /expired on .* clock says 2026-07-01.* if that is wrong, set it .*; else, to rejoin/)
  t.regex(say('2026-01-01', '2026-01-01'), /issued when a clock was wrong; to rejoin/)
  t.is(say('2026-04-01', '2026-04-01'), '')
  t.is(say('2026-04-01', null), '')
})
