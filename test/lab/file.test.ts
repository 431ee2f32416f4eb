import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { type LabFile, labFileText, readLabFile } from '../../src/lab/file.js'
import { diffHosts, type LabPlan, planSpec } from '../../src/lab/plan.js'
import { checkCapacity, overlappingRoute } from '../../src/lab/preflight.js'
import { EMPTY_STATE, readRecord } from '../../src/lab/record.js'
import { readPage } from '../docs/pages.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-lab-file-'))
test.after.always(() => rmSync(dir, { recursive: true }))
for (const name of ['app.tar', 'stack.yaml']) writeFileSync(join(dir, name), '')

function read(content: string | Buffer, env = {}): LabFile {
  writeFileSync(join(dir, 'lab.yaml'), content)
  return readLabFile(join(dir, 'lab.yaml'), env, () => {})
}
const planOf = (file: LabFile, before?: LabPlan): LabPlan =>
  planSpec({ name: 'file', subnet: '10.93.58', ...file }, before?.hosts)
const example = readPage('docs/reference/lab.md').blocks.find((b) => b.marks[0] === 'example.yaml')!.text

test("the manual's file is read, also with CRLF and in UTF-16, and is printed as the same lab", (t) => {
  const file = read(example)
  t.is(
    file.hosts.map((h) => `${h.name}:${h.role}`).join(),
    'm1:manager,m2:manager,m3:manager,w1:worker,w2:worker,far:worker,client:none',
  )
  t.like(file.hosts[3], { site: 'a', labels: { disk: 'ssd' }, cpus: 1, memoryBytes: 2 ** 30 })
  t.deepEqual(file.links[0]!.impairment, { delayMs: 40, jitterMs: 5, lossPercent: 0.5, bitsPerSecond: 50e6, mtu: 1400 })
  t.deepEqual(file.images, [join(dir, 'app.tar'), 'nginx:1.29'])
  t.deepEqual(read(Buffer.from(`\ufeff${example.replaceAll('\n', '\r\n')}`, 'utf16le')), file)
  const faults = file.links.map((link, id) => ({ ...link, id }))
  const printed = labFileText(
    { ...EMPTY_STATE, plan: planOf(file), faults, engine: { path: '', flags: [] } },
    undefined,
  )
  t.deepEqual(read(printed), { ...file, subnet: '10.93.58' })
})

test("the shop's file has five hosts, and takes the stack's variables", (t) => {
  const file = readLabFile('examples/shop/lab.yaml', { REGISTRY: 'registry.test' }, () => {})
  t.is(file.hosts.length, 5)
  t.true(file.images!.includes('registry.test/shop/app:1'))
})

test('each mistake is reported with line and path', (t) => {
  const mistakes = {
    '  w: { cuont: 2 }': '3:8: hosts.w.cuont: unknown key (did you mean count?)',
    '  w: { count: -1 }': '3:8: hosts.w.count: invalid count "-1"',
    '  w: { role: boss }': '3:8: hosts.w.role: invalid role "boss"',
    '  w: { memory: 1 }': '3:8: hosts.w.memory: invalid memory "1"',
    '  w: { engine: ./none }': '3:8: hosts.w.engine: engine "./none" is not an executable file',
    '  w: { settings: { data-root: /x } }': '3:20: hosts.w.settings.data-root: the lab sets this itself',
    '  w: { settings: [debug] }': '3:8: hosts.w.settings: expected a mapping',
    '  w: { site: m1 }': '1:1: hosts: "m1" is the name of a host and of a site',
    '  m: { count: 2 }': '3:3: hosts.m: host m1 is defined twice',
    '  ../x: {}': '3:3: hosts.../x: host name "../x"',
    'simulated: many': '3:1: simulated: invalid number of simulated workers "many"',
    'simulated: 10001': '3:1: simulated: a lab has up to 10000 simulated workers; asked for 10001',
    '  sim1: {}\nsimulated: 5': '4:1: simulated: host name "sim1" is reserved in a lab with simulated workers',
    '  registry: {}': '3:3: hosts.registry: host name "registry" is reserved',
    'links: [{ between: [m1, b], loss: 1% }]': '3:11: links[0].between: no host or site "b"',
    '  w1: {}\nlinks: [{ between: [m1, w1], delay: 40 }]': '4:30: links[0].delay: invalid delay "40"',
    'publish: [8080]': '3:11: publish[0]: invalid port "8080"',
    "publish: ['80:80', '80:81']": '3:20: publish[1]: port 80 is published twice',
    "publish: ['80:80@w9']": '3:11: publish[0]: port 80 is published from "w9"',
    'images: [missing.tar]': '3:10: images[0]: no such file',
    'images: [$IMAGE]': '3:10: images[0]: variable IMAGE is not set',
    'stacks: { app: missing.yaml }': '3:11: stacks.app: no such file',
    'secrets: { key: {} }': '3:12: secrets.key: give either',
    "shared: ['.:/usr']": "3:10: shared[0]: /usr is the machine's directory",
    'internet: maybe': '3:1: internet: expected true or false',
  }
  for (const [line, expected] of Object.entries(mistakes)) {
    const { message } = t.throws(() => read(`hosts:\n  m1: {}\n${line}\n`))
    t.true(message.startsWith(`${join(dir, 'lab.yaml')}:${expected}`), message)
  }
  t.throws(() => read(''), { message: /lab.yaml:1: hosts: a lab file needs hosts/ })
  t.throws(() => read('hosts: { w1: {} }'), { message: /needs a host with "role: manager"/ })
})

test('hosts keep their addresses when others come and go, and each change has its action', (t) => {
  const before = planOf(read('hosts: { m1: {}, w: { count: 3 } }'))
  const after = planOf(
    read('hosts: { new: {}, m1: { settings: { debug: true } }, w2: { cpus: 1 }, w3: { labels: { a: b } } }'),
    before,
  )
  t.deepEqual(
    after.hosts.map((h) => h.address.split('.')[3]),
    ['15', '11', '13', '14'],
  )
  const changes = Object.entries(diffHosts(before, after)).map(
    ([kind, hosts]) => `${kind} ${(hosts as LabPlan['hosts']).map((h) => h.name)}`,
  )
  t.deepEqual(changes, ['added new', 'removed w1', 'resized w2', 'reconfigured m1'])
})

test('capacity and routes of the machine are compared with the lab', (t) => {
  const { hosts } = read('hosts: { m1: {}, w1: { memory: 1g, cpus: 4 } }')
  t.throws(() => checkCapacity(hosts, { availableBytes: 2 ** 30, cpus: 4 }), {
    message: /need 1.098GiB .* 1GiB is available/,
  })
  t.throws(() => checkCapacity(hosts, { availableBytes: 2 ** 31, cpus: 2 }), { message: /w1 asks for 4 CPUs/ })
  const routes = ['default', '0.0.0.0/1', '::/0', '10.88.0.0/16'].map((to) => ({
    to,
    via: '',
    dev: 'eth0',
    table: 254,
  }))
  t.is(overlappingRoute('10.88.3', routes)?.to, '10.88.0.0/16')
  t.is(overlappingRoute('10.89.0', routes), undefined)
})

test('a lab.json without a format is read, and one of a later format is refused', (t) => {
  const old = {
    plan: planOf(read('hosts: { m1: {} }')),
    pids: { m1: { pid: 1, startTicks: 2 } },
    engine: { path: 'shoald', flags: [] },
  }
  writeFileSync(join(dir, 'lab.json'), JSON.stringify(old))
  t.like(readRecord(dir), { format: 2, pids: old.pids, faults: [], hasHostRules: true })
  writeFileSync(join(dir, 'lab.json'), JSON.stringify({ ...old, format: 5 }))
  t.throws(() => readRecord(dir), { message: /has format 5/ })
})

test('yes, no, on and off are booleans', (t) => {
  const withInternet = (word: string) => read(`hosts: {m1: {}}\ninternet: ${word}\n`).internet
  t.deepEqual(['yes', 'On', 'no', 'OFF'].map(withInternet), [true, true, false, false])
})

test('an IPv6-only lab keeps its addresses, is printed as such, and refuses what needs IPv4', (t) => {
  const plan = planOf(read('ipv6-only: true\nhosts: { m1: {}, w1: {} }'))
  t.is(plan.registry, '[fd00:10:93:58::254]:5000')
  const next = planOf(read('ipv6-only: true\nhosts: { m2: {}, w1: {} }'), plan)
  t.deepEqual(
    next.hosts.map((h) => h.address),
    ['fd00:10:93:58::13', 'fd00:10:93:58::12'],
  )
  t.true(read(labFileText({ ...EMPTY_STATE, plan, engine: { path: 'shoald', flags: [] } }, undefined)).ipv6Only)
  for (const rest of [
    'hosts: { m1: {} }\ninternet: true',
    'hosts: { m1: { mapped-address: true } }',
    'hosts: { m1: {}, w1: { site: a } }\nsites: { a: { nat: true } }',
  ])
    t.throws(() => read(`ipv6-only: true\n${rest}`), { message: /needs IPv4: leave out/ })
})
