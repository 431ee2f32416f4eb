// Registries and URLs behind an HTTP proxy.

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { request as ask, createServer } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { type AddressInfo, connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import test, { type ExecutionContext } from 'ava'
import { effectiveProxies, useProxies } from '../../src/daemon/proxies.js'
import { download } from '../../src/runtime/image/import-url.js'
import { writeCertificates } from '../support/api-certificates.js'
import { startMockRegistry } from '../support/mock-registry.js'
import { importTar, newHost, noise, tarOf, temporaryDirectory } from './image-kit.js'

/** A proxy as squid is: CONNECT for port 443 only, and everything to one place, whatever its name. */
async function startProxy(
  t: ExecutionContext,
  target: string,
): Promise<{ readonly url: string; readonly log: string[] }> {
  const log: string[] = []
  const [host, port] = target.split(':') as [string, string]
  const server = createServer((request, response) => {
    log.push(`${request.method} ${request.url}`)
    const { pathname, search } = new URL(request.url!)
    const onward = ask(
      { host, port, method: request.method, path: pathname + search, headers: request.headers },
      (r) => {
        response.writeHead(r.statusCode!, r.headers)
        r.pipe(response)
      },
    )
    request.pipe(onward)
  })
  server.on('connect', (request, client) => {
    log.push(`CONNECT ${request.url}`)
    if (!request.url!.endsWith(':443')) return client.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    const onward = connect(Number(port), host, () => {
      client.write('HTTP/1.1 200 Connection established\r\n\r\n')
      onward.pipe(client).pipe(onward)
    })
    onward.on('error', () => client.destroy())
    return client.on('error', () => onward.destroy())
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, log }
}

test('registries with and without TLS are reached through the proxy, by names that only it knows', async (t) => {
  const dir = temporaryDirectory(t)
  writeCertificates(dir)
  const read = (name: string): string => readFileSync(join(dir, 'server', name), 'utf8')
  for (const tls of [{ key: read('key.pem'), cert: read('cert.pem') }, undefined]) {
    const registry = await startMockRegistry(t, { ...(tls && { tls }) })
    const proxy = await startProxy(t, registry.host)
    const host = await newHost(t, {
      insecureRegistries: ['corp.invalid'],
      proxies: { http: proxy.url, https: proxy.url, none: 'near.invalid' },
    })
    const image = await importTar(host, tarOf([{ name: 'data', data: noise(100_000) }]), 'corp.invalid/x')
    await host.images.push('corp.invalid/x', {})
    t.is((await host.images.pull('corp.invalid/x', {})).id, image.id)
    t.is(proxy.log[0], 'CONNECT corp.invalid:443')
    t.is(proxy.log.includes('GET http://corp.invalid/v2/'), tls === undefined)
    const before = proxy.log.length
    await t.throwsAsync(host.images.pull('near.invalid/x', {}), { message: /lookup near\.invalid/ })
    t.is(proxy.log.length, before)
  }
})

test('a proxy that is away, or refuses, is distinguished from the registry', async (t) => {
  const host = await newHost(t, { proxies: { http: '', https: '127.0.0.1:1', none: '' } })
  await t.throwsAsync(host.images.pull('corp.invalid/x', {}), {
    message: 'Get "https://corp.invalid/v2/": proxyconnect tcp: dial tcp 127.0.0.1:1: connect: connection refused',
  })
  const proxy = await startProxy(t, '127.0.0.1:1')
  const other = await newHost(t, { proxies: { http: '', https: proxy.url, none: '' } })
  await t.throwsAsync(other.images.pull('corp.invalid:5000/x', {}), {
    message: 'Get "https://corp.invalid:5000/v2/": the proxy refuses the connection: 403 Forbidden',
  })
})

test.serial("the daemon's proxies are those of URLs and of the programs that it starts", async (t) => {
  const server = createServer((_, response) => response.end('content')).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  const proxy = await startProxy(t, `127.0.0.1:${(server.address() as AddressInfo).port}`)
  const env: NodeJS.ProcessEnv = { HTTPS_PROXY: 'of-the-environment:1', HTTP_PROXY: 'overridden:1' }
  const proxies = effectiveProxies({ http: proxy.url, https: '', none: '' }, env)
  t.deepEqual(proxies, { http: proxy.url, https: 'of-the-environment:1', none: '' })
  useProxies(proxies, env)
  t.is(env.http_proxy, proxy.url)
  const { signal } = new AbortController()
  t.is(await text(await download('http://files.invalid/rootfs.tar', signal)), 'content')
  t.deepEqual(proxy.log, ['GET http://files.invalid/rootfs.tar'])
})

test.serial('what is fetched by URL is trusted by the authorities of the system', async (t) => {
  const dir = temporaryDirectory(t)
  execFileSync(process.execPath, [fileURLToPath(new URL('../../../certs/make.mjs', import.meta.url)), '--out', dir])
  const read = (name: string): string => readFileSync(join(dir, 'server', name), 'utf8')
  const server = createTlsServer({ key: read('key.pem'), cert: read('cert.pem') }, (_, r) => r.end('content'))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => {
    server.closeAllConnections()
    server.close()
  })
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}/rootfs.tar`
  const { signal } = new AbortController()
  const before = process.env.SSL_CERT_FILE
  t.teardown(() => {
    if (before === undefined) delete process.env.SSL_CERT_FILE
    else process.env.SSL_CERT_FILE = before
  })
  const none = { http: '', https: '', none: '' }
  delete process.env.SSL_CERT_FILE
  useProxies(none, {})
  await t.throwsAsync(download(url, signal), { message: /certificate/ })
  process.env.SSL_CERT_FILE = join(dir, 'ca/ca.pem')
  useProxies(none, {})
  t.is(await text(await download(url, signal)), 'content')
})
