import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'

const cache = mkdtempSync(join(tmpdir(), 'shoal-advisories-'))
test.after.always(() => rmSync(cache, { recursive: true }))

/** `npm run advisories` with a registry of the test's own. */
async function advisories(registry: RequestListener): Promise<{ readonly status: number; readonly said: string }> {
  const server = createServer(registry).listen(0, '127.0.0.1')
  await once(server, 'listening')
  try {
    const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    const p = spawn(process.execPath, ['scripts/advisories.mjs'], {
      env: { ...process.env, npm_config_registry: address, npm_config_cache: cache },
    })
    let said = ''
    p.stdout.on('data', (b) => {
      said += b
    })
    const [status] = (await once(p, 'close')) as [number]
    return { status, said }
  } finally {
    server.closeAllConnections()
    server.close()
  }
}

const ADVISORY = {
  id: 1,
  url: 'https://advisories.example/1',
  title: 'a fault',
  severity: 'high',
  vulnerable_versions: '<99',
  cwe: [],
  cvss: { score: 0, vectorString: null },
}

test('a library with an advisory fails the check, a registry that does not answer is reported', async (t) => {
  const answer =
    (found: object): RequestListener =>
    (request, response) => {
      request.resume()
      const versions = { '1.0.0': { name: 'yaml', version: '1.0.0' } }
      const body = request.method === 'POST' ? found : { name: 'yaml', 'dist-tags': { latest: '1.0.0' }, versions }
      response.setHeader('Content-Type', 'application/json').end(JSON.stringify(body))
    }
  const bad = await advisories(answer({ yaml: [ADVISORY] }))
  t.is(bad.status, 1, bad.said)
  t.regex(bad.said, /^yaml <99: high: a fault \(https:\/\/advisories\.example\/1\)$/m)
  t.deepEqual(await advisories(answer({})), { status: 0, said: 'ok: no advisory for what is shipped\n' })
  const silent = await advisories((_request, response) => response.writeHead(405).end())
  t.is(silent.status, 2)
  t.regex(silent.said, /^advisories: not checked, the registry does not answer: 405 .*\n$/)
})
