// The plan's lines about open ports, and the overrides of `shoal protect` for ports and memory.
import test from 'ava'
import { changedRoutes } from '../../../src/cli/deploy/domain-flags.js'
import { checkTakenOverPorts, type PortFacts, withPortDefaults } from '../../../src/cli/deploy/port-defaults.js'
import type { ProtectFlags } from '../../../src/cli/protect/changes.js'
import { memoryChanges } from '../../../src/cli/protect/memory.js'
import { portChanges, portOutcome } from '../../../src/cli/protect/ports.js'
import { editLabels } from '../../../src/cli/protect/shoal-file.js'
import type { Project } from '../../../src/compose/index.js'
import { translateProject } from '../../../src/compose/translate/index.js'
import { projectOf } from '../../compose/support.js'

const FILE = `services:
  web:
    image: a
    ports: ['222:22', '8080:3000', '53:53/udp', { target: 81, published: 81, mode: host }]
    labels: { shoal.domain: 'a.test:3000' }
  db: { image: a, ports: ['5432:5432'] }
  files: { image: minio/minio, ports: ['9000', '127.0.0.1:9001:9001'] }`

const load = (shoalFile: string, text = FILE): Project =>
  shoalFile ? projectOf(text, { 's.yaml': shoalFile }, { files: ['compose.yaml', 's.yaml'] }) : projectOf(text)
function protect(flags: ProtectFlags, before = ''): string {
  const { edits, settingEdits } = portChanges(load(before), flags, () => load(''))
  return editLabels(before, [...edits, ...settingEdits])
}
const portsOf = (shoalFile: string): string => portList(load(shoalFile))
const deployedPorts = (project: Project, facts: Partial<PortFacts> = {}): string =>
  portList(withPortDefaults(project, { areDomainsServed: true, deployed: [], ...facts }).project)
const portList = (project: Project): string =>
  Object.values(project.services)
    .flatMap(({ ports = [] }) => ports.map((p) => `${p.host_ip ? 'local:' : ''}${p.published ?? p.target}`))
    .join(' ')

test('the plan names the open ports, those of data stores and beside a domain first', (t) => {
  t.deepEqual(translateProject(load('')).lines.slice(0, 5), [
    'Port 5432 of db is open on every node, which exposes PostgreSQL: close that with "shoal protect --close-port db=5432"',
    'Port *->9000 of files is open on every node, which exposes an object store: close that with "shoal protect --close-port files=9000"',
    `Port 8080 of web is open on every node, which bypasses its domain's HTTPS and access rules: close that with "shoal protect --close-port web=8080"`,
    'Ports 222 and 53/udp of web are open on every node: unless that is intended, run "shoal protect --close-port web=PORT"',
    'Port 81 of web is open on the nodes of its tasks: unless that is intended, run "shoal protect --close-port web=81"',
  ])
})

test('only the named ports are closed or restricted, and a second run changes nothing', (t) => {
  for (const [flags, expected] of [
    [{ closePort: ['8080'] }, '222 53 81 5432 9000 local:9001'],
    [{ closePort: ['web=53/UDP', 'db', 'files=9000/tcp'] }, '222 8080 81 local:9001'],
    [{ closePort: ['all'] }, ''],
    [{ closePort: ['all'], localPort: ['5432'] }, 'local:5432'],
    [{ localPort: ['files', '81'] }, '222 8080 53 local:81 5432 local:9000 local:9001'],
  ] as const) {
    const text = protect(flags)
    t.is(portsOf(text), expected)
    t.is(protect(flags, text), text)
  }
  t.is(portsOf(protect({ closePort: ['222'] }, protect({ closePort: ['8080', 'db', 'files'] }))), '53 81')
  const kept = load(protect({ closePort: ['8080'] })).services.web!.ports
  t.deepEqual(kept, load('').services.web!.ports!.toSpliced(1, 1))
})

test("a closed port remains the default of the service's domain", (t) => {
  t.deepEqual(changedRoutes(load(protect({ closePort: ['db'] })), ['db=b.test']).get('db'), ['b.test:5432'])
})

test('a port that the project does not publish is refused', (t) => {
  for (const [value, message] of [
    ['3000', /no such published port: the project has web=222, web=8080, web=53\/udp/],
    ['53', /no such published port/],
    ['db=8080', /no such published port/],
    ['www', /no such service: the project has db, files, web/],
    ['8080:3000', /give one published port/],
    ['none', /--open-port opens them/],
  ] as const)
    for (const flags of [{ closePort: [value] }, { localPort: [value] }, { openPort: [value] }])
      t.throws(() => protect(flags), { message })
})

test('a deploy restricts the ports of data stores and domains, until the project names them as open', (t) => {
  for (const [flags, expected] of [
    [{}, '222 53 81 local:5432 local:9000 local:9001'],
    [{ openPort: ['5432', 'web=8080'] }, '222 8080 53 81 5432 local:9000 local:9001'],
    [{ openPort: ['all'] }, '222 8080 53 81 5432 9000 local:9001'],
    [{ closePort: ['all'], openPort: ['222'] }, '222'],
  ] as const) {
    const text = protect(flags)
    t.is(deployedPorts(load(text)), expected)
    t.is(protect(flags, text), text)
  }
  t.regex(deployedPorts(load(''), { areDomainsServed: false }), /8080/)
  for (const [keys, expected] of [
    ["image: redis, ports: ['10.0.0.5:7000:7000']", 'local:7000'],
    ["image: redis, ports: ['6379:6379'], deploy: { replicas: 2 }", ''],
    ["image: a, ports: ['8080:80'], labels: { shoal.domain: a.test, shoal.domain.allow: 192.0.2.1 }", ''],
  ])
    t.is(deployedPorts(load('', `services: { a: { ${keys} } }`), { areDomainsServed: false }), expected!)
})

test('--close-port all covers later services, and --open-port opens a closed or local port again', (t) => {
  const closed = protect({ closePort: ['all'], localPort: ['5432'] })
  const later = `${FILE}\n  adminer: { image: a, ports: ['8081:80'] }`
  t.is(deployedPorts(load(closed, later)), 'local:5432')
  const opened = protect({ openPort: ['db', 'web=53/udp'] }, closed)
  t.is(deployedPorts(load(opened, later)), '53 5432')
  t.notRegex(protect({ closePort: ['db'] }, opened), /db=5432/)
  t.regex(deployedPorts(load(protect({ openPort: ['all'] }, closed), later)), /8081/)
  t.throws(() => protect({ openPort: ['9001'] }), { message: /only on a loopback address/ })
  t.throws(() => protect({ openPort: ['db'], closePort: ['db'] }), { message: /contradicts/ })
  t.throws(() => deployedPorts(load('x-shoal: { open_ports: [5432] }')), { message: /s.yaml:1.*SERVICE=PORT/ })
})

test('a takeover does not close the open port of a container unasked', (t) => {
  const project = load('')
  const { restricted } = withPortDefaults(project, { areDomainsServed: true, deployed: [] })
  t.notThrows(() => checkTakenOverPorts(project, restricted, [`${project.name}-web-1`]))
  t.throws(() => checkTakenOverPorts(project, restricted, [`${project.name}-db-1`]), {
    message: /--open-port db=5432.*--local-port db=5432/,
  })
})

test("the gateway's ports cause a warning only if no domain replaces them", (t) => {
  const project = load('', "services: { web: { image: a, ports: ['80:8080', '443:8443'] } }")
  const { lines, warnings } = portOutcome(project, new Map([['web', ['a.test:8080']]]))
  t.regex(lines.join(), /^Port 80 of web is not published, since its domain replaces it/)
  t.regex(warnings.join(), /^the gateway needs the published port web=443: .*--close-port web=443"$/)
})

test('a memory limit agrees with the other resource keys of its service', (t) => {
  const limit = (keys: string, before: string, ...flags: string[]) => {
    const file = `services: { web: { image: a, ${keys} } }`
    const text = editLabels(before, memoryChanges(load(before, file), flags).edits)
    const { mem_limit, deploy } = load(text, file).services.web!
    return { text, bytes: deploy?.resources?.limits?.memory ?? mem_limit }
  }
  for (const keys of [
    'cpus: 2',
    'mem_limit: 2G',
    'deploy: { resources: { limits: { cpus: 2 } } }',
    'mem_limit: 2G, deploy: { resources: { limits: { memory: 2G } } }',
  ]) {
    const { text, bytes } = limit(keys, '', 'web=1G')
    t.is(bytes, 2 ** 30)
    t.is(limit(keys, text, 'web=None').bytes, limit(keys, '').bytes)
  }
  for (const [flags, message] of [
    [['1G'], /give SERVICE=SIZE/],
    [['www=1G'], /no such service/],
    [['web=512'], /at least 6M/],
    [['web=64M'], /reserves 128MiB/],
    [['web=3G'], /memswap_limit/],
    [['web=1G', 'web=2G'], /give it once/],
  ] as const)
    t.throws(() => limit('mem_limit: 1G, mem_reservation: 128M, memswap_limit: 2G', '', ...flags), { message })
})

test('--local-port publishes a closed port again, on 127.0.0.1', (t) => {
  const closed = protect({ closePort: ['all'] })
  for (const [flags, expected] of [
    [{ localPort: ['db=5432'] }, 'local:5432'],
    [{ localPort: ['files'] }, 'local:9000 local:9001'],
    [{ localPort: ['5432'], openPort: ['222'] }, '222 local:5432'],
  ] as const) {
    const text = protect(flags, closed)
    t.is(deployedPorts(load(text)), expected)
    t.is(protect(flags, text), text)
  }
})

test("the plan says that the host's network exposes a data store", (t) => {
  const plan = (image: string): string =>
    translateProject(load('', `services: { a: { image: ${image}, network_mode: host } }`)).lines.join('\n')
  t.regex(plan('postgres'), /^Ports of a: on the host network .* exposes PostgreSQL to other machines/m)
  t.regex(plan('nginx'), /^Ports of a: on the host network .* shows$/m)
})
