// Runs docker and shoal against a server that answers their reads and records their writes.
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Api } from '../../../src/cli/api.js'
import { NOUNS } from '../../../src/cli/commands.js'
import { Command, checkArguments, readFlags } from '../../../src/cli/flags.js'

export interface Write {
  /** Such as "POST /services/create". */
  readonly route: string
  readonly query: Readonly<Record<string, string>>
  readonly body: object | null
}

export interface Outcome {
  readonly writes: readonly Write[]
  /** Null if the command has succeeded. */
  readonly error: string | null
}

const FILES = {
  vars: '# comment\nA=file\n  F=a b \nINHERITED\nUNSET\n',
  labels: 'a=file\nf\n',
  'seccomp.json': '{ "a": 1 }',
}
const NODE = { Role: 'worker', Availability: 'active', Labels: { a: '0', b: '0' } }
const SWARM = {
  Name: 'default',
  Orchestration: { TaskHistoryRetentionLimit: 4 },
  Raft: { SnapshotInterval: 500, KeepOldSnapshots: 1, ElectionTick: 10 },
  Dispatcher: { HeartbeatPeriod: 7e9 },
  CAConfig: { NodeCertExpiry: 72e11 },
  EncryptionConfig: { AutoLockManagers: true },
}

/** It sets the working directory and environment of this process, in which shoal's commands run. */
export class Recorder {
  /** The specification of the one service. */
  service: { readonly TaskTemplate?: object; readonly Name?: string; readonly Mode?: object } = {}
  #writes: Write[] = []
  readonly #previousDir = process.cwd()
  readonly #dir = mkdtempSync(join(tmpdir(), 'shoal-requests-'))
  readonly #api = new Api({ host: `unix://${this.#dir}/engine.sock`, tls: null })
  readonly #server = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    const url = new URL(request.url!.replace(/^\/v[\d.]+\//, '/'), 'http://engine')
    const body = JSON.parse((await text(request)) || 'null')
    // Only docker waits for a container that it starts in the background.
    const isWrite = /POST|DELETE/.test(request.method!) && !url.pathname.endsWith('/wait')
    if (isWrite)
      this.#writes.push({
        route: `${request.method} ${url.pathname}`,
        query: Object.fromEntries(url.searchParams),
        body,
      })
    response.writeHead(200, { 'Api-Version': '1.50', Ostype: 'linux', 'Content-Type': 'application/json' })
    response.end(JSON.stringify(this.#answer(url.pathname)))
  })

  async start(): Promise<void> {
    process.chdir(this.#dir)
    Object.assign(process.env, { DOCKER_CONFIG: this.#dir, INHERITED: 'yes' })
    for (const [name, content] of Object.entries(FILES)) writeFileSync(name, content)
    await once(this.#server.listen('engine.sock'), 'listening')
  }

  close(): void {
    this.#server.close().closeAllConnections()
    process.chdir(this.#previousDir)
    rmSync(this.#dir, { recursive: true })
  }

  docker(program: string, args: readonly string[]): Promise<Outcome> {
    this.#writes = []
    return new Promise((resolve) =>
      execFile(program, ['-H', this.#api.host, ...args], { timeout: 60_000 }, (e, _, stderr) =>
        resolve({ writes: this.#writes, error: e && (stderr || e.message) }),
      ),
    )
  }

  async shoal([noun = '', verb = '', ...args]: readonly string[]): Promise<Outcome> {
    this.#writes = []
    const parent = new Command(noun).exitOverride()
    const register = await NOUNS[noun]!.load([verb])
    register(parent, { api: async () => this.#api, out() {}, err() {} })
    const command = parent.commands.find((c) => c.name() === verb) as Command
    try {
      const { rest } = readFlags(command, args)
      checkArguments(command, rest.length)
      await command.parseAsync(['--', ...rest], { from: 'user' })
      return { writes: this.#writes, error: null }
    } catch (e) {
      return { writes: this.#writes, error: (e as Error).message }
    }
  }

  #answer(path: string): unknown {
    const [, kind, name = ''] = path.split('/')
    const stored = (Spec: object): object => ({ ID: name, Version: { Index: 7 }, Spec })
    if (name === 'create') return { Id: 'created' }
    if (path === '/shoal/volumes') return { Volumes: [] }
    if (name === 'init') return 'node'
    if (name === 'unlockkey') return { UnlockKey: 'key' }
    switch (kind) {
      case 'services':
        // docker crashes if it updates one of these two and it is absent.
        return stored({
          ...this.service,
          TaskTemplate: { Placement: {}, Resources: { Limits: {} }, ...this.service.TaskTemplate },
        })
      case 'nodes':
        return name ? { ...stored(NODE), Status: { State: 'ready' }, Description: { Hostname: name } } : []
      case 'swarm':
        return { ...stored(SWARM), JoinTokens: {}, TLSInfo: { TrustRoot: 'root' } }
      case 'networks':
        return { Id: name.replace(/^(id-)?/, 'id-') }
      case 'secrets':
      case 'configs':
        return ['one', 'two'].map((Name) => ({ ID: `id-${Name}`, Spec: { Name } }))
      case 'distribution':
        return {
          Descriptor: { digest: `sha256:${'1'.repeat(64)}` },
          Platforms: [{ os: 'linux', architecture: path.includes('arm') ? 'arm64' : 'amd64' }],
        }
      case 'info':
        return { Swarm: { NodeID: 'node', NodeAddr: '192.0.2.11', ControlAvailable: true } }
      case 'tasks':
        return []
      default:
        return {}
    }
  }
}
