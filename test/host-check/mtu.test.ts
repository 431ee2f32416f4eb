import test from 'ava'
import { createHostReader } from '../../src/host-check/host-reader.js'
import { checkMtu, readUplink } from '../../src/host-check/rules/mtu.js'

const ROUTES = `Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
wlan0\t00000000\t010200C0\t0003\t0\t0\t600\t00000000\t0\t0\t0
wg0\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0
ens3\t00000000\t016433C6\t0003\t0\t0\t100\t00000000\t0\t0\t0
`

async function check(routes: string, bridgeMtu: number, link: string | null = null) {
  const files: Record<string, string> = {
    '/proc/net/route': routes,
    '/sys/class/net/wlan0/mtu': '1500\n',
    '/sys/class/net/wg0/mtu': '1280\n',
    '/sys/class/net/ens3/mtu': '1450\n',
  }
  return checkMtu(
    await readUplink({ ...createHostReader(), text: (path) => files[path] ?? null, run: async () => link }),
    bridgeMtu,
  )
}

test('an uplink with a smaller MTU than the bridges is a warning, until the setting has its value', async (t) => {
  t.like(await check(ROUTES, 1500), [{ severity: 'warning' }])
  t.regex((await check(ROUTES, 1500))[0]!.message, /ens3 has 1450.*set "mtu": 1450/)
  t.like(await check(ROUTES, 1450), [{ severity: 'ok' }])
  t.like(await check(ROUTES, 1500, '2: ens3: <BROADCAST,UP> mtu 9000 qdisc noqueue'), [{ severity: 'ok' }])
})

test('without a default route, nothing is reported', async (t) => {
  t.deepEqual(await check(ROUTES.replace(/^(wlan0|ens3).*\n/gm, ''), 1500), [])
})
