// DNS-01 with the lego on the PATH, Pebble, and a DNS server that takes updates.
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import test from 'ava'
import { run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { GatewayLab, WAIT_S } from './gateway-lab.js'
import { lab, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

const WILDCARD = '*.preview.example.com'
const NAME = 'pr-1.preview.example.com'

test('a wildcard certificate is issued, shared, kept while the token is wrong, and renewed', async (t) => {
  t.timeout(400_000)
  for (const program of ['haproxy', 'pebble', 'lego', 'knotd', 'openssl', 'curl']) requireProgram(program)
  // Isolated hosts use the switch as their resolver, with which lego finds the zone's name server.
  const l = await lab('idns01', '10.93.32', 1, 0, [], undefined, undefined, true)
  t.teardown(() => l.down())
  const [token, wrongToken] = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')]
  const g = await GatewayLab.withDnsUpdates(l, t, token)
  const [m1] = g.hosts
  await swarm(l, DEFAULT_TIMEOUTS)
  const saveToken = (verb: string, value: string): Promise<string> => {
    const variables = {
      NAMESERVER: g.outside,
      TSIG_ALGORITHM: 'hmac-sha256.',
      TSIG_KEY: 'lego',
      TSIG_SECRET: value,
      POLLING_INTERVAL: 1,
    }
    const lines = Object.entries(variables).map(([name, text]) => `export RFC2136_${name}="${text}"\r\n`)
    writeFileSync(g.file('dns.env'), `\uFEFF${lines.join('')}`)
    return g.shoal('secret', verb, 'dns', g.file('dns.env'))
  }
  const flags = [...g.acmeFlags(), '--dns-credentials', 'dns', '--dns-domain', WILDCARD]
  const enable = (provider: string): Promise<string> =>
    g.shoal('gateway', 'enable', ...flags, '--dns-provider', provider)
  const presented = async (name: string): Promise<bigint> => BigInt(`0x${await g.serial(m1, name)}`)

  await saveToken('create', wrongToken)
  await t.throwsAsync(enable('nosuch'), { message: /on m1: this build of lego has no DNS provider "nosuch"/ })
  await t.throwsAsync(enable('rfc2136'), {
    message: /lego failed to create .*DNS update failed.*secret update dns FILE/,
  })
  t.is(await g.shoal('gateway', 'inspect', '-f', '{{.Enabled}} {{.Spec.DNSProvider}}'), 'false')
  t.is(g.orders, 0)

  await saveToken('update', token)
  await enable('rfc2136')
  const domains = ['--domain', NAME, '--domain', WILDCARD]
  await g.shoal('service', 'create', '-d', '--name', 'web', '--replicas', '0', ...domains, await webImage(l, m1))
  const first = await g.served(NAME)
  for (const name of [NAME, 'other.preview.example.com']) t.is(await presented(name), BigInt(`0x${first}`))

  await saveToken('update', wrongToken)
  await g.shoal('domain', 'renew', NAME)
  let [kept, issued] = [first, 1]
  await until('the failure is a problem', WAIT_S, async () => {
    // Even with PEBBLE_AUTHZREUSE=0, Pebble reuses a validation for one order in a hundred. That order needs no token.
    if (g.issued > issued && g.authorizations === 1) {
      kept = await g.served(NAME, kept)
      issued++
      await g.shoal('domain', 'renew', NAME)
    }
    const { stdout } = await shoal(m1, 'status')
    if (/gets no new certificate/.test(stdout)) return true
    throw new Error(`${stdout}\n${JSON.stringify(await g.domain(WILDCARD))}\n${g.logs()}`)
  })
  t.is(await presented(NAME), BigInt(`0x${kept}`))

  await saveToken('update', token)
  const second = await g.served(NAME, kept)
  t.is(await presented(NAME), BigInt(`0x${second}`))
  t.is(g.issued, issued + 1)
  t.deepEqual((await g.zone()).match(/ (SOA|TXT) /g), [' SOA '])
  const found = await run('grep', ['-rlsF', '-D', 'skip', '-e', token, '-e', wrongToken, l.plan.dir])
  t.deepEqual(found.stdout.trim().split('\n').sort(), [g.file('dns.env'), g.file('knot/knot.conf')])
})
