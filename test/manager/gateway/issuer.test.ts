import { X509Certificate } from 'node:crypto'
import test, { type ExecutionContext } from 'ava'
import { ObjectKind } from '#proto'
import { BACKOFF_JITTER, DAY_MS, HOUR_MS, MINUTE_MS } from '../../../src/manager/gateway/options.js'
import { gatewayProblems } from '../../../src/manager/gateway/problems.js'
import { until } from '../../support/until.js'
import { problem } from './fake-ca.js'
import { DomainLab, NODE_ID, pointingTo } from './lab.js'

const NAME = 'shop.example.com'

async function setUp(t: ExecutionContext, prepare: (lab: DomainLab) => void = () => {}) {
  t.timeout(180_000)
  const lab = await DomainLab.create(t)
  prepare(lab)
  await lab.enable()
  const service = await lab.service('shop', { 'shoal.domain': NAME })
  lab.startIssuer()
  return Object.assign(lab, { serviceId: service.id })
}
const certificate = (lab: DomainLab, notSerial = '') =>
  lab.until(NAME, (d) => (d.certificate?.serial === notSerial ? null : d.certificate))
const failure = (lab: DomainLab, count: number) =>
  lab.until(NAME, (d) => (d.failure?.count === count ? d.failure : null))
const orderTimes = (lab: DomainLab): number[] =>
  lab.ca.requests.filter((r) => r.resource === 'newOrder').map((r) => r.atMs)
const problemKinds = (lab: DomainLab): string[] => gatewayProblems(lab.store.view(), lab.clock.now()).map((p) => p.kind)

test('without ARI a certificate is renewed after two thirds of its lifetime, however short', async (t) => {
  const lab = await setUp(t, (l) => Object.assign(l.ca, { lifetimeMs: 160 * HOUR_MS }))
  const first = await certificate(lab)
  t.is(first.renewAtMs, first.notBeforeMs + (160 * HOUR_MS * 2) / 3)
  await lab.advanceTo(first.renewAtMs)
  const second = await certificate(lab, first.serial)
  t.not(second.key, first.key)
  t.deepEqual(orderTimes(lab), [first.obtainedMs, first.renewAtMs])
  t.deepEqual(problemKinds(lab), [])
})

test("with ARI it is renewed in the CA's window, and the order names it", async (t) => {
  const lab = await setUp(t, (l) => {
    l.ca.window = { startMs: l.clock.now() + 2 * DAY_MS, endMs: l.clock.now() + 4 * DAY_MS }
  })
  const first = await certificate(lab)
  const dueMs = first.obtainedMs + 3 * DAY_MS
  await lab.until(NAME, (d) => d.certificate?.renewAtMs === dueMs)
  await lab.advanceTo(dueMs)
  await certificate(lab, first.serial)
  // The key identifier 0102, and the serial number 81 with the leading zero of its encoding.
  t.is(lab.ca.orders[1]?.replaces, 'AQI.AIE')
  t.deepEqual(orderTimes(lab), [first.obtainedMs, dueMs])
  // The window is still in the past, which must not cause one order after another.
  await lab.until(NAME, (d) => d.certificate!.renewAtMs <= dueMs + DAY_MS)
  t.true(lab.domain(NAME)!.certificate!.renewAtMs >= dueMs + HOUR_MS)
})

test('whichever request a leader dies after, the next one completes the order, and one certificate is issued', async (t) => {
  const steps = new Set<string>()
  for (let step = 1; !steps.has('certificate'); step++) {
    let hasDied = false
    const lab = await setUp(t, (l) => {
      l.ca.withholds = () => {
        hasDied ||= l.ca.requests.length === step
        return l.ca.requests.length === step
      }
    })
    await until('the request is carried out', () => hasDied)
    steps.add(lab.ca.requests[step - 1]!.resource)
    await lab.stopIssuer()
    lab.startIssuer()
    await certificate(lab)
    t.is(lab.ca.issued, 1, `step ${step}`)
  }
  t.true(['newAccount', 'newOrder', 'authz', 'challenge', 'finalize'].every((step) => steps.has(step)))
})

test('a rate limit is obeyed until its Retry-After, even on request', async (t) => {
  const lab = await setUp(t, (l) => {
    l.ca.intercept = (resource) =>
      resource === 'newOrder' ? problem(429, 'rateLimited', { 'retry-after': '7200' }) : null
  })
  const { error, retryAtMs, sinceMs } = await failure(lab, 1)
  t.is(error, 'the CA at ca.test is rate-limiting requests: detail of rateLimited (rateLimited)')
  t.is(retryAtMs, sinceMs + 2 * HOUR_MS)
  await t.throwsAsync(lab.gateway.renew(NAME), { message: /allow no further attempt before/ })
  lab.ca.intercept = () => null
  await lab.advanceTo(retryAtMs)
  await certificate(lab)
  t.deepEqual(orderTimes(lab), [sinceMs, retryAtMs])
})

test('a name that cannot be validated fails at most four times an hour, and holds up no other', async (t) => {
  const lab = await setUp(t, (l) => l.ca.unreachableNames.add(NAME))
  await lab.service('blog', { 'shoal.domain': 'blog.example.com' })
  await lab.until('blog.example.com', (d) => d.certificate)
  const times = [lab.clock.now()]
  for (let count = 1; count <= 6; count++) {
    times.push((await failure(lab, count)).retryAtMs)
    await lab.advanceTo(times.at(-1)!)
  }
  t.true(times.slice(4).every((ms, i) => ms - times[i]! >= HOUR_MS))
  t.regex((await failure(lab, 7)).error, /^the CA could not validate the domain: detail of connection/)
  t.deepEqual(problemKinds(lab), ['certificate_failed'])
})

test('retries on request stop before the limit of failed validations', async (t) => {
  const lab = await setUp(t, (l) => l.ca.unreachableNames.add(NAME))
  for (let count = 1; count < 4; count++) {
    await failure(lab, count)
    await lab.gateway.renew(NAME)
  }
  await failure(lab, 4)
  await t.throwsAsync(lab.gateway.renew(NAME), { message: /allow no further attempt before/ })
})

test('renewals on request stop before the weekly limit', async (t) => {
  const lab = await setUp(t)
  let { serial } = await certificate(lab)
  for (let i = 0; i < 3; i++) {
    await lab.gateway.renew(NAME)
    serial = (await certificate(lab, serial)).serial
  }
  await t.throwsAsync(lab.gateway.renew(NAME), { message: /4 certificates were issued for it within a week/ })
})

test('while the CA is down the old certificate stays, and its expiry becomes a problem', async (t) => {
  const lab = await setUp(t, (l) => Object.assign(l.ca, { lifetimeMs: 6 * HOUR_MS }))
  const first = await certificate(lab)
  lab.ca.intercept = () => ({ status: 502, body: '<html>\x1b[2J' })
  await lab.advanceTo(first.renewAtMs)
  t.is((await failure(lab, 1)).error, 'the CA at ca.test failed: status 502')
  t.is(lab.domain(NAME)?.certificate?.serial, first.serial)
  const kinds = gatewayProblems(lab.store.view(), first.notAfterMs - 30 * MINUTE_MS).map((p) => p.kind)
  t.deepEqual(kinds, ['certificate_failed', 'certificate_expiring'])
  lab.ca.intercept = () => null
  await lab.advanceTo(lab.domain(NAME)!.failure!.retryAtMs)
  await certificate(lab, first.serial)
  t.deepEqual(problemKinds(lab), [])
})

test('a renewal on request that fails is retried after the backoff', async (t) => {
  const lab = await setUp(t)
  const first = await certificate(lab)
  lab.ca.intercept = (resource) => (resource === 'newOrder' ? problem(403, 'unauthorized') : null)
  await lab.gateway.renew(NAME)
  const { retryAtMs } = await failure(lab, 1)
  lab.ca.intercept = () => null
  await lab.advanceTo(retryAtMs)
  await certificate(lab, first.serial)
  t.deepEqual(problemKinds(lab), [])
})

test('a CA that has lost the account renews at the first attempt', async (t) => {
  const lab = await setUp(t)
  const first = await certificate(lab)
  lab.ca.accounts.length = 0
  await lab.gateway.renew(NAME)
  await lab.until(NAME, (d) => d.failure || d.certificate?.serial !== first.serial || null)
  t.is(lab.domain(NAME)!.failure, null)
  t.is(lab.ca.accounts.length, 1)
})

test('the refusal of a name that is not public names the internal CA', async (t) => {
  const lab = await setUp(t, (l) => {
    l.ca.intercept = (resource) => (resource === 'newOrder' ? problem(400, 'rejectedIdentifier') : null)
  })
  t.regex((await failure(lab, 1)).error, /\(rejectedIdentifier\); .* shoal gateway enable --internal-suffix SUFFIX$/)
})

test('rejected nonces are retried, up to a limit', async (t) => {
  let left = 3
  const lab = await setUp(t, (l) => {
    l.ca.intercept = (resource) => (resource === 'finalize' && left-- > 0 ? problem(400, 'badNonce') : null)
  })
  await certificate(lab)
  left = 1000
  await lab.gateway.renew(NAME)
  t.regex((await failure(lab, 1)).error, /\(badNonce\)$/)
  t.is(left, 990)
})

test('a failed check only delays an order; corrected DNS ends the backoff', async (t) => {
  const lab = await setUp(t, (l) => {
    l.reachability = { dnsError: '', addresses: [{ address: '2001:db8::1', healthId: '', error: 'no response' }] }
    l.ca.unreachableNames.add(NAME)
  })
  const startMs = lab.clock.now()
  await until('the name is checked', () => lab.probes > 0)
  await lab.clock.advance(20_000)
  const { checkError, retryAtMs } = await failure(lab, 1)
  t.is(checkError, 'port 80 of 2001:db8::1 (AAAA record): no response')
  t.true(orderTimes(lab)[0]! >= startMs + 15_000)
  lab.reachability = pointingTo(NODE_ID)
  lab.ca.unreachableNames.clear()
  await lab.clock.advance(MINUTE_MS)
  t.true((await certificate(lab)).obtainedMs < retryAtMs)
})

test('a restored copy of the cluster orders nothing while the name points to the original', async (t) => {
  const lab = await setUp(t, (l) => Object.assign(l, { reachability: pointingTo('original') }))
  await until('the name is checked', () => lab.probes > 0)
  await lab.clock.advance(20_000)
  t.is((await failure(lab, 1)).error, 'not ordered: the domain points to another cluster')
  t.deepEqual(lab.ca.requests, [])
})

test('a service that is created again gets its old certificate, which is dropped only when it expires', async (t) => {
  const lab = await setUp(t, (l) => Object.assign(l.ca, { lifetimeMs: 6 * HOUR_MS }))
  const first = await certificate(lab)
  await lab.control.remove(ObjectKind.KIND_SERVICE, lab.serviceId)
  await lab.until(NAME, (d) => d.routes.length === 0)
  t.deepEqual(await lab.gateway.domains(), [])
  const again = await lab.service('again', { 'shoal.domain': NAME })
  t.is((await lab.until(NAME, (d) => (d.routes.length > 0 ? d.certificate : null))).serial, first.serial)
  await lab.control.remove(ObjectKind.KIND_SERVICE, again.id)
  await lab.until(NAME, (d) => d.routes.length === 0)
  await lab.advanceTo(first.notAfterMs + HOUR_MS)
  await until('the domain is gone', () => lab.domain(NAME) === null)
  t.is(lab.ca.issued, 1)
})

test('a profile that the CA lacks is reported; corrected settings are tried at once', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable({ acmeProfile: 'typo' })
  await lab.service('shop', { 'shoal.domain': NAME })
  lab.startIssuer()
  t.regex((await failure(lab, 1)).error, /no profile typo: .*it offers shortlived/)
  await lab.enable({ acmeProfile: 'shortlived' })
  await certificate(lab)
  t.deepEqual(
    lab.ca.orders.map((o) => o.profile),
    ['shortlived'],
  )
})

test('without an ACME directory nothing is ordered, and reserved names get internal certificates', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable({ acmeDirectory: '' })
  const long = `${'a'.repeat(63)}.${'b'.repeat(63)}.home.arpa`
  await lab.service('shop', { 'shoal.domain': `${NAME}, ${long}` })
  lab.startIssuer()
  const leaf = new X509Certificate((await lab.until(long, (d) => d.certificate)).chain)
  const root = new X509Certificate((await lab.gateway.inspect()).internalCa)
  t.true(leaf.checkIssued(root) && leaf.verify(root.publicKey))
  t.regex((await lab.gateway.domains())[0]!.error, /no ACME account: shoal gateway enable --email/)
  t.deepEqual(lab.ca.requests, [])
})

for (const count of [1, 2])
  test(`an order is retried soon if attempt ${count} failed while the clock was a month ahead`, async (t) => {
    const lab = await setUp(t, (l) => {
      l.ca.unreachableNames.add(NAME)
      l.clock.offsetMs = count === 1 ? 30 * DAY_MS : 0
    })
    await failure(lab, 1)
    lab.clock.offsetMs = 30 * DAY_MS
    lab.ca.intercept = (resource) => (resource === 'newOrder' ? problem(403, 'unauthorized') : null)
    if (count === 2) await lab.gateway.renew(NAME)
    await failure(lab, count)
    lab.clock.offsetMs = 0
    lab.ca.unreachableNames.clear()
    lab.ca.intercept = () => null
    await lab.store.update((tx) => tx.update('node', tx.get('node', NODE_ID)!))
    const { retryAtMs } = await lab.until(NAME, (d) =>
      d.failure!.retryAtMs < lab.clock.now() + HOUR_MS ? d.failure : null,
    )
    const backoffMs = count * 5 * MINUTE_MS
    t.true(retryAtMs >= lab.clock.now() + backoffMs && retryAtMs <= lab.clock.now() + backoffMs * (1 + BACKOFF_JITTER))
    t.is(lab.domain(NAME)!.failedValidationsMs.length, 1)
    await lab.advanceTo(retryAtMs)
    await certificate(lab)
  })

test('a failed check does not delay an order for as long as the clock was ahead', async (t) => {
  const lab = await setUp(t, (l) => {
    l.reachability = { dnsError: 'no such name', addresses: [] }
    l.clock.offsetMs = DAY_MS
  })
  await until('the name is checked', () => lab.probes > 0)
  lab.clock.offsetMs = 0
  await lab.clock.advance(MINUTE_MS)
  t.true((await certificate(lab)).obtainedMs <= lab.clock.now())
})

test('an internal certificate from a clock that was ahead is replaced by one that is valid', async (t) => {
  const lab = await DomainLab.create(t)
  await lab.enable()
  await lab.service('shop', { 'shoal.domain': 'shop.test' })
  lab.clock.offsetMs = DAY_MS
  lab.startIssuer()
  const { serial } = await lab.until('shop.test', (d) => d.certificate)
  lab.clock.offsetMs = 0
  await lab.clock.advance(HOUR_MS)
  const { notBeforeMs } = await lab.until('shop.test', (d) => (d.certificate!.serial === serial ? null : d.certificate))
  t.true(notBeforeMs <= lab.clock.now())
})
