import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { directions } from '../../src/lab/faults.js'
import { type LabFile, labFileText, readLabFile } from '../../src/lab/file.js'
import { betweenPorts, checkSameNetwork, withNextOutsideAddress } from '../../src/lab/nat.js'
import { type LabPlan, planSpec } from '../../src/lab/plan.js'
import { EMPTY_STATE } from '../../src/lab/record.js'
import { routersOf } from '../../src/lab/router.js'
import { readPage } from '../docs/pages.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-lab-nat-'))
test.after.always(() => rmSync(dir, { recursive: true }))

function read(content: string): LabFile {
  writeFileSync(join(dir, 'lab.yaml'), content)
  return readLabFile(join(dir, 'lab.yaml'), {}, () => {})
}
const planOf = (text: string, before?: LabPlan): LabPlan =>
  planSpec({ name: 'nat', subnet: '10.88.0', ...read(text) }, before?.hosts)
const example = readPage('docs/reference/lab.md').blocks.find((b) => b.marks[0] === 'anywhere.yaml')!.text

test("the manual's file has a router for the mapped address and one for the site, and is printed as the same lab", (t) => {
  const plan = planOf(example)
  t.deepEqual(
    plan.hosts.map((h) => h.address),
    ['10.88.0.11', '10.88.0.12', '192.168.1.13', '192.168.1.14'],
  )
  t.deepEqual(routersOf(plan), [
    { name: 'cloud', netns: 'nat_cloud', outsideAddress: '10.88.0.12', mapsTo: '192.168.1.12' },
    { name: 'office', netns: 'nat_office', outsideAddress: '10.88.0.211' },
  ])
  t.deepEqual(planOf(labFileText({ ...EMPTY_STATE, plan, engine: { path: '', flags: [] } }, undefined)), plan)
})

test('a changed outside address stays when the file is applied again, and a new host of the site gets it', (t) => {
  const changed = withNextOutsideAddress(planOf(example), 'office')
  const grown = planOf(example.replace('count: 2', 'count: 3'), changed)
  t.notThrows(() => checkSameNetwork(changed, grown, ''))
  t.like(grown.hosts.at(-1), { name: 'pc3', address: '192.168.1.15', natAddress: '10.88.0.212' })
  t.throws(() => withNextOutsideAddress(changed, 'cloud'), { message: 'no site "cloud" is behind NAT: use office' })
})

test("the data path and a host's router cannot change in a lab that exists", (t) => {
  const change = (from: string, to: string) => () =>
    checkSameNetwork(planOf(example), planOf(example.replace(from, to)), 'take it down')
  t.throws(change('1400', '1300'), { message: /has the data path wireguard with MTU 1400, which cannot change/ })
  t.throws(change('nat: true', 'nat: false'), { message: /^host pc1 is behind the NAT of office, which cannot/ })
  t.throws(change('mapped-address: true', ''), { message: /^host cloud has a mapped address, which cannot/ })
})

test("a fault of a site behind NAT applies to its router's port", (t) => {
  const { hosts } = planOf(example)
  const all = directions([{ from: ['office'], to: ['cloud'], oneWay: true, impairment: { mtu: 1400 } }], hosts)
  t.deepEqual(betweenPorts(all, hosts), [{ from: 'office', to: 'cloud', mtu: 1400 }])
})

test('each mistake is reported with its remedy', (t) => {
  const mistakes = [
    ['wireguard', 'ipsec', /data-path: invalid data path "ipsec": use vxlan or wireguard/],
    ['wireguard', 'vxlan', /sites: host pc1 is behind the NAT of office, which needs "data-path: wireguard"/],
    ['1400', '1.4k', /data-path-mtu: invalid data path MTU 1.4k/],
    ['m1: {}', 'm1: { site: office }', /host m1 is behind the NAT of office, and a manager cannot be/],
    ['count: 2', 'mapped-address: true', /cannot have a mapped address too/],
    ['office: { nat', 'ofice: { nat', /sites.ofice: no host has "site: ofice"/],
    ['nat: true', 'nta: true', /sites.office.nta: unknown key/],
    ['sites:', "publish: ['80:80@pc1']\nsites:", /its ports cannot be published/],
    ['sites:', 'simulated: 3\nsites:', /simulated workers have no WireGuard/],
    ['sites:', 'links: [{ between: [pc1, m1], loss: 1% }]\nsites:', /host pc1 shares .*: name the site office/],
  ] as const
  for (const [from, to, message] of mistakes) t.throws(() => read(example.replace(from, to)), { message })
})
