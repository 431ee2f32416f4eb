// The real HAProxy behind Shoal's class, on loopback and without a container.

import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import http from 'node:http'
import http2 from 'node:http2'
import type { AddressInfo, Server, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import {
  DomainRoute,
  GatewayAssignment,
  GatewayFile,
  NetworkEndpoint,
  RouteAccess,
  RouteOptions,
  ServedDomain,
} from '#proto'
import { nullLogger, systemClock } from '../../../src/common/index.js'
import { RESTRICTED_SERVICE_ID } from '../../../src/common/rules/gateway.js'
import { atLeast } from '../../../src/common/version-order.js'
import { parseHtpasswd } from '../../../src/manager/gateway/htpasswd.js'
import { Haproxy, type HaproxyModules, type ProxyRecord } from '../../../src/worker/gateway/haproxy.js'
import { CONFIG_FILE, SOCKETS_DIR } from '../../../src/worker/gateway/haproxy-config.js'
import { sendCommand } from '../../../src/worker/gateway/haproxy-socket.js'
import { ProxyFiles } from '../../../src/worker/gateway/proxy-files.js'
import type { DesiredState } from '../../../src/worker/gateway/proxy-state.js'
import { freePort } from '../../support/free-port.js'
import { requireRoot } from '../../support/root.js'
import { requireProgram, Skip } from '../../support/skip.js'

/** The warnings that follow from a test's own input. */
const EXPECTED_WARNING = /no SSL certificate specified|the hash algorithm used for this password/

/** Declares a test for the host's HAProxy, and one for that of HAPROXY3 (test/vm/images/haproxy3.sh). */
export function proxyTest(title: string, body: (t: ExecutionContext, kit: ProxyKit) => Promise<void>): void {
  const dirs = {
    "the host's HAProxy": () => dirname(requireProgram('haproxy')),
    'HAProxy 3': () => {
      if (!process.env.HAPROXY3) throw new Skip('HAPROXY3 is not set')
      return join(process.env.HAPROXY3, 'bin')
    },
  }
  for (const [name, dir] of Object.entries(dirs))
    test.serial(`${title} (${name})`, async (t) => {
      t.timeout(60_000)
      requireRoot()
      const kit = new ProxyKit(t, dir(), { http: await freePort(), https: await freePort() })
      t.teardown(() => kit.close())
      await body(t, kit)
      t.deepEqual(kit.warnings, [], 'HAProxy warns about its configuration')
    })
}

export interface Reply {
  readonly status: number
  readonly headers: http.IncomingHttpHeaders
  readonly body: string
}

/** A domain without TLS. Its routes lead to the service "web", unless they name another. */
export const site = (name: string, ...routes: Partial<DomainRoute>[]): ServedDomain =>
  ServedDomain.create({ name, routes: routes.map((route) => DomainRoute.create({ serviceId: 'web', ...route })) })

/** The fields of a route with access rules, as managers send them. */
export const restricted = (access: Partial<RouteAccess>): Partial<DomainRoute> => ({
  serviceId: RESTRICTED_SERVICE_ID,
  access: RouteAccess.create({ serviceId: 'web', ...access }),
})

/** The field of a route or redirect with these options. */
export const withOptions = (options: Partial<RouteOptions>): { options: RouteOptions } => ({
  options: RouteOptions.create(options),
})

/** A line that the real htpasswd writes. */
export const htpasswd = (user: string, password: string, ...flags: string[]): string =>
  `${execFileSync(requireProgram('htpasswd'), ['-nb', ...flags, user, password], { encoding: 'utf8', stdio: 'pipe' }).trim()}\n`

export const usersFile = (id: string, ...lines: string[]): GatewayFile =>
  GatewayFile.create({ id, users: parseHtpasswd(Buffer.from(lines.join(''))) })

export const basic = (user: string, password: string): { authorization: string } => ({
  authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`,
})

export class ProxyKit {
  /** HAProxy's standard output. */
  log = ''
  /** Text that is appended to the configuration. */
  extraConfig = ''
  /** Changes the configuration before it is written. */
  editConfig = (text: string): string => text
  /** Changes each other file. */
  editScript = (text: string): string => text
  readonly dir = mkdtempSync(join(tmpdir(), 'shoal-proxy-'))
  proxy: Haproxy
  #errors = ''
  #child: ChildProcess | null = null

  constructor(
    private readonly t: ExecutionContext,
    private readonly programDir: string,
    readonly ports: { readonly http: number; readonly https: number },
  ) {
    mkdirSync(join(this.dir, 'config/certs'), { recursive: true })
    mkdirSync(join(this.dir, 'sockets'))
    this.proxy = this.newProxy()
  }

  /** The class as a new daemon creates it. */
  newProxy(memoryBytes = Infinity): Haproxy {
    const files = new ProxyFiles<ProxyRecord>(this.dir, null as never)
    const write = files.write.bind(files)
    files.write = (all) =>
      write(
        [...all].map(([name, text]) => [
          name,
          name === CONFIG_FILE
            ? this.#local(text)
            : this.editScript(text).replaceAll(SOCKETS_DIR, join(this.dir, 'sockets')),
        ]),
      )
    const isRunning = (): boolean => this.#child?.exitCode === null && this.#child.signalCode === null
    const container: HaproxyModules['container'] = {
      get isRunning() {
        return isRunning()
      },
      start: async ({ program, configDir, socketsDir }) => {
        const args = ['-W', '-db', '-S', `${socketsDir}/master.sock`, '-f', CONFIG_FILE]
        this.#child = spawn(program, args, { cwd: configDir, detached: true })
        this.#child.stdout!.on('data', (chunk: Buffer) => {
          this.log += chunk.toString()
        })
        this.#child.stderr!.on('data', (chunk: Buffer) => {
          this.#errors += chunk.toString()
        })
      },
      stop: () => this.stop(),
      remove: () => this.stop(),
      waitForExit: () => new Promise(() => {}),
      lastErrors: async () => this.#errors,
    }
    return new Haproxy({
      clock: systemClock,
      logger: nullLogger,
      files,
      container,
      searchPath: [this.programDir],
      memoryBytes,
    })
  }

  /** Unless `endpoints` says otherwise, the services "web" and "other" have a task on 127.0.0.1. */
  async apply(
    domains: readonly ServedDomain[],
    { trustedProxies = [], ...rest }: Partial<DesiredState> & { trustedProxies?: string[] } = {},
  ): Promise<void> {
    const assignment = GatewayAssignment.create({ accountThumbprint: 'thumb', accessLog: true, trustedProxies })
    const endpoints = ['web', 'other'].map((id) =>
      NetworkEndpoint.create({ id, serviceId: id, address: '127.0.0.1', ready: true }),
    )
    await this.proxy.apply({ assignment, domains, endpoints, ...rest }, new AbortController().signal)
  }

  /** Whether this HAProxy has at least the version, once it runs. */
  isAtLeast(version: string): boolean {
    return atLeast(this.record.program.version, version)
  }

  /** HAProxy's warnings about its configuration. A later version may refuse what this one warns about. */
  get warnings(): string[] {
    return this.#errors
      .split('\n')
      .filter((line) => /\[WARNING\].* config ?:/.test(line) && !EXPECTED_WARNING.test(line))
  }

  command(line: string): Promise<string> {
    return sendCommand({ dir: join(this.dir, 'sockets'), socket: 'admin.sock' }, { line })
  }

  /** Returns the worker's process id, which changes with each reload. */
  async pid(): Promise<string> {
    return /^Pid: (\d+)$/m.exec(await this.command('show info'))![1]!
  }

  get record(): ProxyRecord {
    return JSON.parse(readFileSync(join(this.dir, 'state.json'), 'utf8'))
  }

  /** Starts a task's server, and returns its port. */
  async listen(server: Server): Promise<number> {
    // After a stall of this process, the idle timeout would close a connection before its next request is read.
    if (server instanceof http.Server) server.keepAliveTimeout = 0
    const sockets: Socket[] = []
    server.on('connection', (socket) => sockets.push(socket))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    this.t.teardown(() => {
      server.close()
      for (const socket of sockets) socket.destroy()
    })
    return (server.address() as AddressInfo).port
  }

  /** Starts a task that answers with the text, or else with the request's headers in JSON. */
  task(text?: string): Promise<number> {
    const server = http.createServer({ maxHeaderSize: 1 << 20 }, (request, response) =>
      response.end(text ?? JSON.stringify(request.headersDistinct)),
    )
    server.maxHeadersCount = 0
    return this.listen(server)
  }

  /** A request by HTTP/1.1. `target`: NAME[/PATH]. */
  async get(target: string, headers: http.OutgoingHttpHeaders = {}, options: http.RequestOptions = {}): Promise<Reply> {
    const [, host, path] = /^([^/]*)(.*)$/.exec(target)!
    const request = http.get({
      host: '127.0.0.1',
      port: this.ports.http,
      path: path || '/',
      headers: { host, ...headers },
      agent: false,
      maxHeaderSize: 1 << 20,
      ...options,
    })
    request.maxHeadersCount = 0
    const [response] = (await once(request, 'response')) as [http.IncomingMessage]
    return { status: response.statusCode!, headers: response.headers, body: (await response.toArray()).join('') }
  }

  async status(...request: Parameters<ProxyKit['get']>): Promise<number> {
    return (await this.get(...request)).status
  }

  /** A request by HTTP/2: with TLS and this server name, or else without. */
  async getH2(
    host: string,
    headers: http.OutgoingHttpHeaders = {},
    tls?: { servername: string; ca: string },
  ): Promise<Reply> {
    const url = tls ? `https://127.0.0.1:${this.ports.https}` : `http://127.0.0.1:${this.ports.http}`
    const settings = { maxHeaderListSize: 1 << 20 }
    const session = http2.connect(url, { ...tls, settings, maxHeaderListPairs: 2000 })
    session.on('error', () => {}) // the stream fails too
    try {
      const stream = session.request({ ':authority': host, ...headers })
      const [response] = await once(stream, 'response')
      const body = (await stream.toArray()).join('')
      if (stream.rstCode) throw new Error(`the stream was reset with code ${stream.rstCode}`)
      return { status: response[':status'], headers: response, body }
    } finally {
      session.destroy()
    }
  }

  async close(): Promise<void> {
    await this.stop()
    rmSync(this.dir, { recursive: true })
  }

  #local(config: string): string {
    const local = config
      .replaceAll(SOCKETS_DIR, join(this.dir, 'sockets'))
      .replace(/ *bind :::.*\n/g, '')
      .replace('bind :80', `bind 127.0.0.1:${this.ports.http}`)
      .replace('bind :443', `bind 127.0.0.1:${this.ports.https}`)
    return this.editConfig(local) + this.extraConfig
  }

  async stop(): Promise<void> {
    const child = this.#child
    this.#child = null
    if (child?.exitCode !== null) return
    process.kill(-child.pid!, 'SIGKILL')
    // The workers share the master's output. Until they have exited, their ports still take connections.
    await once(child, 'close')
  }
}
