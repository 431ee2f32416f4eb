// The API itself, over a real socket.

import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { request, type Server } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { type Api, type ApiModules, type Authorizer, type ClusterState, createApi } from '../../src/api/index.js'
import type { BuildKit } from '../../src/buildkit/index.js'
import { nullLogger, systemClock, unavailable } from '../../src/common/index.js'
import type { Logger } from '../../src/common/log.js'
import { LOG_DRIVERS } from '../../src/engine/logs/drivers.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-api-'))
test.after.always(() => rmSync(dir, { recursive: true, force: true }))
// The clock's timers keep no process alive.
const alive = setInterval(() => {}, 1000)
test.after.always(() => clearInterval(alive))

export interface Parts {
  readonly authorizers?: readonly Authorizer[]
  readonly containers?: object
  readonly images?: object
  readonly events?: object
  readonly networks?: object
  readonly control?: object
  readonly cluster?: object
  readonly state?: Partial<ClusterState>
  readonly facts?: object
  readonly logger?: Logger
  readonly buildkit?: BuildKit
  readonly unreadBytes?: () => number
}

/** The API in front of an engine of which each test brings the part it needs; answers the listening server. */
export async function listen(
  t: ExecutionContext,
  parts: Parts = {},
  where: { readonly path: string } | { readonly host: string; readonly port: number } = {
    path: join(dir, `${randomBytes(4).toString('hex')}.sock`),
  },
  tls?: Parameters<Api['listener']>[0],
): Promise<Server> {
  const engine = {
    containers: { list: () => [], ...parts.containers },
    networks: {
      networks: () => [],
      endpoints: () => [],
      subnetConflicts: () => [],
      fastPathStatus: () => 'enabled',
      dataPath: () => null,
      requireDriver: async () => {},
      ...parts.networks,
    },
    images: { list: async () => [], lineageOf: () => [], isCalled: () => false, ...parts.images },
    volumes: { copies: {}, list: async () => [], drivers: async () => ['local'] },
    events: { readers: 0, ...parts.events },
    logDrivers: async () => LOG_DRIVERS,
    devices: async () => ({ specDirs: [], devices: [], gpus: [], hasGpuDriver: false, warnings: [] }),
  }
  const cluster = {
    state: () => ({ localNodeState: 'inactive', controlAvailable: false, ...parts.state }),
    attachments: () => null,
    nodeProxy: () => null,
    ...parts.cluster,
    control() {
      if (!parts.control) throw unavailable('notManager', 'This node is not a swarm manager.')
      return parts.control
    },
  }
  const api = await createApi({
    authorizers: () => parts.authorizers ?? [],
    engine,
    cluster,
    facts: { version: '1.2.3', experimental: false, web: { origins: [], names: [] }, ...parts.facts },
    clock: systemClock,
    logger: parts.logger ?? nullLogger,
    builder: { cancel: () => {} },
    buildkit: parts.buildkit,
    unreadBytes: parts.unreadBytes ?? (() => 0),
  } as unknown as ApiModules)
  const server = api.listener(tls)
  await new Promise<void>((resolve) => server.listen(where, resolve))
  t.teardown(() => api.close())
  return server
}

/** The same on a unix socket of its own; answers its path. */
export const serve = async (t: ExecutionContext, parts: Parts = {}): Promise<string> =>
  (await listen(t, parts)).address() as string

export interface Answer {
  readonly status: number
  readonly headers: Record<string, string | string[] | undefined>
  readonly text: string
}
export const ask = (
  socketPath: string,
  method: string,
  path: string,
  /** A text goes as it is. */
  body?: object | string,
  type = 'application/json',
): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const json = body === undefined ? undefined : typeof body === 'string' ? body : JSON.stringify(body)
    const r = request(
      { socketPath, method, path, headers: json === undefined ? {} : { 'Content-Type': type } },
      (res) => {
        let text = ''
        res.on('data', (b) => {
          text += b
        })
        res.on('end', () => resolve({ status: res.statusCode!, headers: res.headers, text }))
      },
    )
    r.on('error', reject)
    r.end(json)
  })
export const message = (a: Answer): string => (JSON.parse(a.text) as { message: string }).message
