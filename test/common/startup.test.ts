// When a running task of a project has finished its start.
import test from 'ava'
import { Annotations, PortRequirement, StartupProbe, StartupWait } from '#proto'
import { isReportedPort, type StartupFacts, startupRequests, startupWait } from '../../src/common/rules/startup.js'

const { STARTUP_DONE: DONE, STARTUP_PORT: PORT, STARTUP_RESPONSE: RESPONSE } = StartupWait
const MINUTE = 60_000
const FACTS: StartupFacts = {
  hasHealthCheck: false,
  ports: [],
  hasDomain: false,
  rootStatus: null,
  passesCheck: false,
  runningMs: 0,
  listeningMs: 0,
  requestingMs: 0,
}
const site = (rootStatus: number | null, requestingMs = 0) => ({ hasDomain: true, rootStatus, requestingMs })
const first = ({ ports = [] as number[], isDataStore = false }) => ({ firstStart: { ports, isDataStore } })

const required = (portRequirement: PortRequirement) => ({ ports: [80, 9090], portRequirement })
const { PORTS_ANY: ANY, PORTS_PREFERRED: PREFERRED, PORTS_OF_DOMAIN: OF_DOMAIN } = PortRequirement

const CASES: [string, Partial<StartupFacts>, Partial<StartupProbe> | null, StartupWait][] = [
  ['a first task without a domain', {}, null, DONE],
  ['a health check decides alone', { ...site(503), hasHealthCheck: true }, { ports: [80], rootStatus: 200 }, DONE],
  ['a new data store', { runningMs: MINUTE }, first({ isDataStore: true }), PORT],
  ['the same, with a check that passes', { hasHealthCheck: true }, first({ isDataStore: true }), PORT],
  ['the same, on a port of its own', { ports: [5433] }, first({ isDataStore: true }), DONE],
  ['the same, with ports that cannot be read', { ports: null }, first({ isDataStore: true }), DONE],
  ['one of two published ports', { ...site(200), ports: [80] }, first({ ports: [80, 443] }), DONE],
  ['neither of two published ports', { ports: [9000] }, first({ ports: [80, 443] }), PORT],
  ['both published ports', { ports: [80, 443] }, first({ ports: [80, 443] }), DONE],
  ['a published port that stays closed', { runningMs: 2 * MINUTE }, first({ ports: [80] }), DONE],
  ['ports that cannot be read', { ports: null }, { ports: [80] }, DONE],
  ['no port yet', { runningMs: 4 * MINUTE }, { ports: [3306] }, PORT],
  ['a release that no longer listens', { runningMs: 5 * MINUTE }, { ports: [3306] }, DONE],
  ['the same port', { ports: [3306] }, { ports: [3306] }, DONE],
  ['another port', { ports: [9100] }, { ports: [3306] }, PORT],
  ['another port, for some seconds', { ports: [9100], listeningMs: 5000 }, { ports: [3306] }, DONE],
  ['no required port, however long', { runningMs: 60 * MINUTE }, required(ANY), PORT],
  ['any port in place of the required ones', { ports: [81], listeningMs: 5000 }, required(ANY), DONE],
  ['all required ports and another one', { ports: [80, 443, 9090] }, required(PREFERRED), DONE],
  ['only a metrics port so far', { ports: [9090], listeningMs: MINUTE }, required(PREFERRED), PORT],
  ['only a metrics port for long', { ports: [9090], listeningMs: 2 * MINUTE }, required(PREFERRED), DONE],
  ['not the port of its domain', { ports: [9090], listeningMs: 60 * MINUTE }, required(OF_DOMAIN), PORT],
  ['a health check, but not the port of its domain', { hasHealthCheck: true }, required(OF_DOMAIN), PORT],
  ['a domain before the first request', site(null), null, RESPONSE],
  ['a page', site(200), { rootStatus: 200 }, DONE],
  ['an error that is not that of a start', site(500), { rootStatus: 200 }, DONE],
  ['a starting page in place of a page', site(503, 60 * MINUTE), { rootStatus: 200 }, RESPONSE],
  ['no response in place of a 404', site(0, 60 * MINUTE), { rootStatus: 404 }, RESPONSE],
  ['a starting page as before', site(503), { rootStatus: 502 }, DONE],
  ['a starting page beside a passing check', { ...site(503), passesCheck: true }, { rootStatus: 200 }, DONE],
  ['the starting page of a first deploy', site(503, MINUTE), null, RESPONSE],
  ['the same, after two minutes', site(503, 2 * MINUTE), null, DONE],
  ['a 404 in place of a page', site(404, MINUTE), { rootStatus: 302 }, RESPONSE],
  ['the same, after two minutes of 404', site(404, 2 * MINUTE), { rootStatus: 302 }, DONE],
  ['a 404 as before', site(404), { rootStatus: 404 }, DONE],
  ['the 404 of a first deploy', site(404), null, DONE],
]

test('a running task waits for what its predecessor did', (t) => {
  for (const [title, facts, probe, expected] of CASES)
    t.is(startupWait({ ...FACTS, ...facts }, probe && StartupProbe.create(probe)), expected, title)
})

test('a task reports a port of the ephemeral range only if it has to open one', (t) => {
  t.deepEqual(
    [[], [80], [50_051]].map((ports) => isReportedPort(50_051, ports)),
    [false, false, true],
  )
})

test('a task is asked for the root of its first route, or of the one with its check', (t) => {
  const requests = (labels: Record<string, string>) =>
    startupRequests({ serviceAnnotations: Annotations.create({ labels }), spec: null })
  const domains = { 'shoal.domain': '*.a.test/admin:81, a.test/api:82' }
  t.is(requests({}), null)
  t.deepEqual(requests(domains), {
    root: { Host: 'shoal-check.a.test', Path: '/admin/', Port: 81, HTTPS: true, H2C: false },
    check: null,
  })
  t.like(requests({ ...domains, 'shoal.domain.check': '/api/up', 'shoal.domain.tls': 'none' }), {
    root: { Path: '/api/', Port: 82, HTTPS: false },
    check: { Path: '/api/up', Port: 82 },
  })
})
