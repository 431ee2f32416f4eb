// Reading the rules of other programs by netlink, as nft and iptables write them (in a namespace of the test's own).
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Verdict } from '../../../src/overlay/firewall/foreign/chains.js'
import { NetlinkWriter } from '../../../src/overlay/firewall/netlink-writer.js'
import { ACCEPT_PASSED, ACCEPT_PASSED_XT } from '../../../src/overlay/firewall/pass-mark.js'
import { TableReader } from '../../../src/overlay/firewall/table-reader.js'
import { loadNetNative } from '../../../src/overlay/native.js'
import { requireProgram } from '../../support/skip.js'
import { until } from '../../support/until.js'
import { Lab, whyNoLab } from '../support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

async function emptyNetns(t: { teardown(f: () => Promise<void>): void }) {
  const native = loadNetNative()
  const dir = mkdtempSync(join(tmpdir(), 'overlay-reader-'))
  const netns = join(dir, 'ns')
  await native.netnsCreate(netns, {})
  t.teardown(async () => {
    await native.netnsDelete(netns)
    rmSync(dir, { recursive: true })
  })
  return { native, netns, reader: new TableReader(native, netns) }
}

const DROP: Verdict = { kind: 'drop' }

run('a rule has a verdict only if it has no condition', async (t) => {
  const { native, netns, reader } = await emptyNetns(t)
  const rules: [string, Verdict | null][] = [
    ['counter reject', DROP],
    ['reject with icmpx admin-prohibited', DROP],
    ['reject with icmp type host-prohibited', DROP],
    ['reject with tcp reset', DROP],
    ['log prefix "forward: " flags all counter drop', DROP],
    ['drop comment "the rest"', DROP],
    ['counter accept', { kind: 'accept' }],
    ['return', { kind: 'return' }],
    ['counter jump other', { kind: 'jump', to: 'other' }],
    ['goto other', { kind: 'goto', to: 'other' }],
    ['counter', null],
    ['meta l4proto udp reject', null],
    ['limit rate 1/second drop', null],
    ['ip daddr vmap { 10.0.0.1 : drop, 10.0.0.2 : accept }', null],
    ['meta mark 0x2000000 accept', null],
    ['meta mark & 0x20000000 == 0x20000000 drop', null],
    [ACCEPT_PASSED, null],
  ]
  const lines = ['type filter hook forward priority -3; policy drop;', ...rules.map(([rule]) => rule)]
  await native.netNft(netns, `table inet f {\nchain other {\n}\nchain c {\n${lines.join('\n')}\n}\n}`)
  const chain = (await reader.chain('inet', 'f', 'c'))!
  t.deepEqual(chain.base, { hook: 'forward', priority: -3, drops: true })
  t.deepEqual(
    chain.rules.map((r, i) => [rules[i]![0], r.verdict, r.isOurs]),
    rules.map(([rule, verdict]) => [rule, verdict, rule === ACCEPT_PASSED]),
  )
  t.deepEqual(Object.fromEntries(await reader.ruleCounts('inet', 'f')), { other: 0, c: rules.length })
  t.is(await reader.chain('inet', 'f', 'missing'), null)
  t.is(await reader.chain('ip', 'missing', 'c'), null)
  t.deepEqual(await reader.elements('inet', 'f', 'missing'), [])
})

run('the extensions of iptables are read, and iptables reads our rule', async (t) => {
  const { native, netns, reader } = await emptyNetns(t)
  const iptables = (args: string): string =>
    execFileSync('nsenter', [`--net=${netns}`, requireProgram('iptables-nft'), ...args.split(' ')], {
      encoding: 'utf8',
    })
  iptables('-A FORWARD -j LOG')
  iptables(`-A FORWARD ${ACCEPT_PASSED_XT}`)
  iptables('-A FORWARD -m comment --comment rest -j REJECT')
  await native.netNft(netns, `add rule ip filter FORWARD ${ACCEPT_PASSED}`)
  t.deepEqual(
    (await reader.chain('ip', 'filter', 'FORWARD'))!.rules.map((r) => [r.verdict, r.isOurs]),
    [
      [null, false],
      [null, true],
      [DROP, false],
      [null, true],
    ],
  )
  t.is(iptables('-S FORWARD 4'), iptables('-S FORWARD 2'))
})

/**
 * A transaction that adds the set "banned" to "inet f2b" with the user data that nft 1.1 writes for "type ipv4_addr". Its
 * "typeof" entry names a kind of expression without that expression's data, on which libnftables 1.0.6 crashes.
 */
function setOfNewerNft(): Buffer {
  const w = new NetlinkWriter()
  const [begin, end, newSet, ack, create, inet, nftables] = [0x10, 0x11, 0xa09, 4, 0x400, 1, 10]
  w.message(begin, 0, 0, 0, nftables)
  w.end()
  w.message(newSet, ack | create, 1, inet)
  w.attributes({
    1: 'f2b',
    2: 'banned',
    3: 0,
    4: 7,
    5: 4,
    10: 1,
    13: Buffer.from('00040200000003080004040000000100', 'hex'),
  })
  w.end()
  w.message(end, 0, 2, 0, nftables)
  w.end()
  return w.bytes
}

run('a firewall with a set of a newer nft gets our rule, at the start and while the daemon runs', async (t) => {
  t.timeout(120_000)
  const lab = await Lab.open(1)
  t.teardown(() => lab.close())
  const h = lab.hosts[0]!
  const native = loadNetNative()
  const loadFirewall = async (): Promise<void> => {
    await native.netNft(h.netns, 'add table inet f2b\ndelete table inet f2b\nadd table inet f2b')
    await native.netNftSend(h.netns, setOfNewerNft())
    const commands = [
      'add chain inet f2b c { type filter hook forward priority -1; }',
      'add rule inet f2b c ip saddr @banned reject',
      'add rule inet f2b c drop',
    ]
    await native.netNft(h.netns, commands.join('\n'))
  }
  const ours = async () =>
    (await new TableReader(native, h.netns).chain('inet', 'f2b', 'c'))!.rules.map((r) => r.isOurs)
  await loadFirewall()
  await h.start()
  t.deepEqual(await ours(), [false, true, false])
  await loadFirewall()
  await until('our rule is back', async () => (await ours()).length === 3)
  t.deepEqual(await ours(), [false, true, false])
})
