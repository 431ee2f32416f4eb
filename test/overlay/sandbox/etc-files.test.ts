import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { systemClock } from '../../../src/common/index.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import type { SandboxSpec } from '../../../src/overlay/contract.js'
import type { Attachment } from '../../../src/overlay/drivers/driver.js'
import type { NetworkRecord } from '../../../src/overlay/index.js'
import { overlayOptions } from '../../../src/overlay/options.js'
import { chooseGateway, dnsNamesOf, nextInterface } from '../../../src/overlay/sandbox/default-gateway.js'
import {
  editHosts,
  isReachable,
  parseExtraHost,
  parseResolvConf,
  renderHosts,
  renderResolvConf,
} from '../../../src/overlay/sandbox/etc-file-formats.js'
import { SandboxFiles } from '../../../src/overlay/sandbox/etc-files.js'

test('resolv.conf is read with its comments left out and written back', (t) => {
  const conf = parseResolvConf(
    '# x\nnameserver 10.0.0.1 ; y\nnameserver\t::1\ndomain a.b\nsearch c.d e.f\noptions ndots:2\noptions edns0\n',
  )
  t.deepEqual(conf, { servers: ['10.0.0.1', '::1'], search: ['c.d', 'e.f'], options: ['ndots:2', 'edns0'] })
  t.is(renderResolvConf(conf), 'search c.d e.f\nnameserver 10.0.0.1\nnameserver ::1\noptions ndots:2 edns0\n')
})

test('hosts keeps what others wrote', (t) => {
  const own = { address: '172.17.0.2', names: ['web'] }
  const first = `${renderHosts([own])}9.9.9.9 mine\n`
  const second = editHosts(first, [own], [{ address: '172.17.0.3', names: ['web'] }])
  t.false(second.includes('172.17.0.2'))
  t.true(second.includes('9.9.9.9 mine\n172.17.0.3\tweb\n'))
  t.is(editHosts(second, [], [{ address: '172.17.0.3', names: ['web'] }]), second)
})

test('extra hosts hold IPv6 addresses', (t) => {
  t.deepEqual(parseExtraHost('a:1.2.3.4'), { name: 'a', address: '1.2.3.4' })
  t.deepEqual(parseExtraHost('a:::1'), { name: 'a', address: '::1' })
  t.deepEqual(parseExtraHost('a=[fe80::1]'), { name: 'a', address: 'fe80::1' })
  for (const bad of ['a', ':1.2.3.4', 'a:']) t.is(parseExtraHost(bad), null)
})

const attachment = (networkId: string, gateway: string, gatewayPriority = 0, hidden = false): Attachment =>
  ({
    driver: 'bridge',
    hostLink: '',
    gatewayPriority,
    hidden,
    record: { networkId, gateway, interfaceName: networkId },
  }) as Attachment
const network = (id: string): NetworkRecord | null =>
  ({
    id,
    name: id,
    driver: id.startsWith('ov') ? 'overlay' : 'bridge',
    internal: id.endsWith('internal'),
  }) as NetworkRecord

test('the default route goes by priority, then name; cluster networks take the hidden way out', (t) => {
  const b = attachment('b', '1.1.1.1')
  const a = attachment('a', '1.1.1.2')
  const ov = attachment('ov', '10.0.1.1')
  t.deepEqual(chooseGateway([b, a, ov], network), { by: 'attachment', attachment: a })
  const high = attachment('c', '1.1.1.3', 5)
  t.deepEqual(chooseGateway([b, a, high], network), { by: 'attachment', attachment: high })
  t.deepEqual(chooseGateway([ov], network), { by: 'egress' })
  t.deepEqual(chooseGateway([attachment('ov-internal', '')], network), { by: 'none' })
  t.deepEqual(chooseGateway([attachment('internal', '1.1.1.1')], network), { by: 'none' })
  t.is(nextInterface([attachment('eth0', ''), attachment('eth2', '')]), 'eth1')
  t.deepEqual(dnsNamesOf({ id: '0123456789abcdef', name: 'web', hostname: 'web' }, ['www', 'web']), [
    'web',
    'www',
    '0123456789ab',
  ])
})

test('servers of the host that a container cannot reach by itself are detected', (t) => {
  for (const server of ['127.0.0.53', '::1', 'fe80::1%eth0']) t.false(isReachable(server, true), server)
  t.true(isReachable('10.0.0.1', false))
  t.true(isReachable('2001:db8::1', true))
  t.false(isReachable('2001:db8::1', false))
  t.deepEqual(parseResolvConf('\uFEFFnameserver fe80::1%eth0\r\nnameserver bad.example\r\n').servers, ['fe80::1%eth0'])
})

test("a container in host mode has the host's resolv.conf as it is, unless it was told what to use", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-files-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const text = '# by the VPN\nnameserver 127.0.0.53\nsearch corp.example\nsortlist 10.0.0.0\n'
  writeFileSync(join(dir, 'host.conf'), text)
  const options = { ...overlayOptions({ root: dir, runDir: dir }), hostResolvConf: join(dir, 'host.conf') }
  const files = new SandboxFiles({ clock: systemClock, options } as OverlayContext)
  const written = async (dns: Partial<SandboxSpec['dns']>): Promise<string> => {
    const spec = { mode: 'host', filesDir: dir, dns: { servers: [], search: [], options: [], ...dns } }
    await files.writeResolvConf(spec as unknown as SandboxSpec, 'ipv4')
    return readFileSync(join(dir, 'resolv.conf'), 'utf8')
  }
  t.is(await written({}), text)
  t.regex(await written({ servers: ['10.0.0.1'] }), /^search corp\.example\nnameserver 10\.0\.0\.1\n/)
  rmSync(join(dir, 'host.conf'))
  t.is(await written({}), '')
  // Off line just now: our name server looks for the host's again and again.
  const offline = { mode: 'private', dns: { servers: [], search: [], options: [] } } as unknown as SandboxSpec
  t.true(await new SandboxFiles({ clock: systemClock, options } as OverlayContext).needsForwarder(offline, false))
})
