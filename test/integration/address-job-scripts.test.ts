// The scripts of examples/address-job, against servers on the loopback interface. address-job.soak.ts deploys the stacks.
import { spawn } from 'node:child_process'
import { Resolver } from 'node:dns/promises'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { freePort } from '../support/free-port.js'
import { type Result, run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { MockDigitalOcean, RESERVED_IP, TOKEN } from './address-job/mock-digitalocean.js'
import { writeKnotConfig } from './knot.js'
import { until } from './support.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-address-job-'))
test.after.always(() => rmSync(dir, { recursive: true, maxRetries: 3 }))

const script = (name: string, env: object): Promise<Result> =>
  run(`examples/address-job/${name}`, [], { env: { PATH: process.env.PATH, ...env } })

test('dns.sh replaces the records of all names, or fails and changes none', async (t) => {
  requireProgram('knsupdate')
  const port = await freePort()
  const key = { name: 'shoal', secret: btoa('the right key') }
  const knot = spawn(requireProgram('knotd'), [
    '-c',
    writeKnotConfig({ dir, address: '127.0.0.1', ports: [port], key }),
  ])
  t.teardown(() => void knot.kill('SIGKILL'))
  const resolver = new Resolver()
  resolver.setServers([`127.0.0.1:${port}`])
  await until('Knot answers', 60, () => resolver.resolveSoa('example.com'))
  const TSIG_KEY_FILE = join(dir, 'key')
  const update = (SHOAL_GATEWAY_IPV4: string, env = {}): Promise<Result> =>
    script('dns.sh', {
      DNS_SERVER: '127.0.0.1',
      DNS_PORT: port,
      DNS_ZONE: 'example.com',
      DNS_NAMES: 'example.com. *.example.com',
      TSIG_KEY_FILE,
      SHOAL_GATEWAY_IPV4,
      SHOAL_GATEWAY_IPV6: '',
      SHOAL_GATEWAY_TTL: 30,
      ...env,
    })

  writeFileSync(TSIG_KEY_FILE, `hmac-sha256:shoal:${key.secret}\n`)
  t.like(await update('192.0.2.1 192.0.2.2', { SHOAL_GATEWAY_IPV6: '2001:db8::1' }), { status: 0, stderr: '' })
  t.deepEqual(await resolver.resolve4('www.example.com'), ['192.0.2.1', '192.0.2.2'])
  t.deepEqual(await resolver.resolve6('example.com'), ['2001:db8::1'])
  writeFileSync(TSIG_KEY_FILE, `\ufeffhmac-sha256:shoal:${key.secret}\r\n`)
  t.like(await update('192.0.2.2'), { status: 0, stderr: '' })
  await t.throwsAsync(resolver.resolve6('example.com'), { code: 'ENODATA' })

  t.not((await update('')).status, 0)
  t.regex((await update('192.0.2.3', { DNS_NAMES: 'example.com www.example.org' })).stderr, /outside the zone/)
  t.not((await update('192.0.2.3', { DNS_NAMES: 'example.com a..example.com' })).status, 0)
  writeFileSync(TSIG_KEY_FILE, `hmac-sha256:shoal:${btoa('another key')}\n`)
  t.like(await update('192.0.2.3'), {
    status: 1,
    stderr: "failed to update example.com at 127.0.0.1: the TSIG key's secret is wrong (BADSIG)\n",
  })
  t.deepEqual(await resolver.resolve4('example.com', { ttl: true }), [{ address: '192.0.2.2', ttl: 30 }])
  knot.kill('SIGKILL')
  await once(knot, 'exit')
  t.not((await update('192.0.2.3')).status, 0)
})

test('reserved-ip.sh moves the address only if its Droplet is no gateway, and waits for the result', async (t) => {
  for (const program of ['curl', 'jq']) requireProgram(program)
  const api = new MockDigitalOcean(Array.from({ length: 210 }, (_, i) => `192.0.2.${i + 1}`))
  await once(api.server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void api.server.close())
  const API_URL = `http://127.0.0.1:${(api.server.address() as AddressInfo).port}`
  const TOKEN_FILE = join(dir, 'token')
  const assign = async (SHOAL_GATEWAY_IPV4: string): Promise<string> => {
    const { status, stderr } = await script('reserved-ip.sh', { API_URL, RESERVED_IP, TOKEN_FILE, SHOAL_GATEWAY_IPV4 })
    return status === 0 ? `Droplet ${api.dropletId}, action ${api.actions}` : stderr
  }

  writeFileSync(TOKEN_FILE, `\ufeff${TOKEN}\r\n`)
  t.is(await assign('192.0.2.20 192.0.2.30'), 'Droplet 20, action 1')
  t.is(await assign('192.0.2.1 192.0.2.20'), 'Droplet 20, action 1')
  t.is(await assign('192.0.2.205'), 'Droplet 205, action 2')
  t.regex(await assign('192.0.2.250'), /no Droplet in ams3/)
  api.result = 'errored'
  t.regex(await assign('192.0.2.1'), /failed to assign/)
  api.pendingId = 1
  t.regex(await assign('192.0.2.205'), /pending action/)
  writeFileSync(TOKEN_FILE, 'expired')
  t.regex(await assign('192.0.2.1'), /unauthorized/)
})
