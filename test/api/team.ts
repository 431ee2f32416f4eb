// The API of a real manager, with one socket for each user. The engine has only the containers that a test gives it.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { join, resolve } from 'node:path'
import type { FastifyInstance } from 'fastify'
import { Caller, UserRequest, UserRole } from '#proto'
import { Scope } from '../../src/api/access/scope.js'
import { type Api, type ApiModules, createApi } from '../../src/api/index.js'
import { notFound, nullLogger, STACK_LABEL, systemClock, systemRng } from '../../src/common/index.js'
import { type LabManager, ManagerLab } from '../manager/lab.js'
import { type Result, run } from '../support/run.js'
import { type Answer, ask } from './serve.js'

const user = (name: string, role: UserRole, stacks: string[]): Caller =>
  Caller.create({ user: name, role, stacks, address: '192.0.2.7' })

const CALLERS = {
  local: null,
  admin: user('admin', UserRole.ADMIN, []),
  ci: user('ci', UserRole.DEPLOYER, ['shop']),
  writer: user('writer', UserRole.DEPLOYER, ['blog']),
  viewer: user('viewer', UserRole.VIEWER, ['shop']),
} as const

export type User = keyof typeof CALLERS
export type Json = Record<string, unknown>

export const inStack = (stack: string, more: Json = {}): Json => ({ [STACK_LABEL]: stack, ...more })

/** A service of the stack that its name begins with. `container` and `task` add fields. */
export const serviceBody = (
  Name: string,
  { container = {}, task = {}, ...rest }: Record<string, Json | Json[]> = {},
) => ({
  Name,
  Mode: { Replicated: { Replicas: 1 } },
  TaskTemplate: { ContainerSpec: { Image: 'registry.invalid/app:1', ...container }, ...task },
  ...rest,
  Labels: inStack(Name.split('_')[0]!, rest.Labels as Json),
})

export class Team {
  /** The fields of the audit lines in the daemon's log. */
  readonly logged: Json[] = []
  /** From a container's name to its task's id. */
  readonly containers = new Map<string, string>()
  #api!: Api

  private constructor(
    readonly lab: ManagerLab,
    /** A follower, if there is one. */
    readonly at: LabManager,
  ) {}

  static async create(managers: number): Promise<Team> {
    const lab = await ManagerLab.create(managers)
    const team = new Team(lab, lab.followers()[0] ?? lab.managers[0]!)
    await team.#listen().catch(async (e: unknown) => {
      await lab.close()
      throw e
    })
    return team
  }

  socket(name: User): string {
    return join(this.lab.dir, `${name}.sock`)
  }

  ask(name: User, method: string, path: string, body?: object): Promise<Answer> {
    return ask(this.socket(name), method, path, body)
  }

  /** @throws unless the request succeeds */
  async must<T = Json>(name: User, method: string, path: string, body?: object): Promise<T> {
    const { status, text } = await this.ask(name, method, path, body)
    if (status >= 300) throw new Error(`${method} ${path}: ${status} ${text}`)
    return (text === '' ? null : JSON.parse(text)) as T
  }

  /** Updates a service from its current version. `query` begins with "&". */
  async update(name: User, body: { Name: string }, query = '', prefix = ''): Promise<Answer> {
    const { ID, Version } = await this.must<{ ID: string; Version: { Index: number } }>(
      'local',
      'GET',
      `/services/${body.Name}`,
    )
    return this.ask(name, 'POST', `${prefix}/services/${ID}/update?version=${Version.Index}${query}`, body)
  }

  shoal(name: User, args: readonly string[], input = ''): Promise<Result> {
    return this.client(resolve('bin/shoal'), name, args, input)
  }

  client(program: string, name: User, args: readonly string[], input = ''): Promise<Result> {
    const host = `unix://${this.socket(name)}`
    const env = { PATH: process.env.PATH, SHOAL_HOST: host, DOCKER_HOST: host, DOCKER_CONFIG: this.lab.dir }
    return run(program, args, { env: { ...env, REGISTRY: 'registry.invalid' }, input })
  }

  async close(): Promise<void> {
    await this.#api.close()
    await this.lab.close()
  }

  async #listen(): Promise<void> {
    // The leader looks up the user of a deployment.
    const { access } = this.at.manager.features
    await access.enable({ names: [], port: 0, isSshOnly: true })
    for (const [name, caller] of Object.entries(CALLERS))
      if (caller) await access.create(UserRequest.create({ name, role: caller.role, stacks: caller.stacks }))
    const callers = new WeakMap<object, Caller | null>()
    const addHooks = (message: unknown): void => {
      const app = (message as { fastify: FastifyInstance }).fastify
      app.addHook('preValidation', async (request, reply) => {
        request.caller = callers.get(request.raw.socket) ?? null
        // The guard sets this for a user's certificate, and the checklist has no other filter.
        if (request.url.includes('/shoal/check') && request.caller && request.caller.role !== UserRole.ADMIN)
          Object.assign(request, { scope: new Scope(request.caller, () => access.directory.view()) })
        // The rest of this response needs a host.
        if (request.url === '/info') return reply.send({ Swarm: { LocalNodeState: 'active', ControlAvailable: true } })
      })
    }
    // Fastify publishes its instance before `createApi` first waits.
    subscribe('fastify.initialization', addHooks)
    const created = createApi(this.#modules())
    unsubscribe('fastify.initialization', addHooks)
    this.#api = await created
    for (const [name, caller] of Object.entries(CALLERS)) {
      const server = this.#api.listener().on('connection', (socket) => callers.set(socket, caller))
      await once(server.listen(this.socket(name as User)), 'listening')
    }
  }

  #modules(): ApiModules {
    const { manager, identity } = this.at
    const get = (name: string): object => {
      const taskId = this.containers.get(name)
      if (taskId === undefined) throw notFound('noSuchContainer', `No such container: ${name}`)
      const Labels = taskId === '' ? {} : { 'com.docker.swarm.task.id': taskId }
      return { id: name, name, config: { Labels }, state: { status: 'running' } }
    }
    let execs = 0
    const engine = {
      containers: {
        get,
        list: () => [],
        execCreate: async () => `exec${++execs}`,
        execInspect: (id: string) => ({ id }),
        execStart: async () => null,
        getArchive: async () => ({ stat: {}, tar: Buffer.from('archive') }),
      },
      networks: { networks: () => [], endpoints: () => [], requireDriver: async () => {} },
      volumes: { copies: {} },
      images: { get: async () => Promise.reject(notFound('noSuchImage', 'No such image')) },
    }
    const cluster = {
      state: () => ({ localNodeState: 'active', controlAvailable: true, nodeId: identity.nodeId }),
      control: () => manager.control,
      features: () => manager.features,
      monitoring: () => manager.monitoring,
      nodeProxy: () => ({ task: manager.nodeProxy.task, nodes: () => [] }),
      backup: async () => [Buffer.from('backup')],
    }
    const info = (message: string, fields: Json): void => void (message === 'audit' && this.logged.push(fields))
    return {
      authorizers: () => [],
      engine,
      cluster,
      backups: {},
      facts: { version: '1.2.3', experimental: false, web: { origins: [], names: [] } },
      clock: systemClock,
      rng: systemRng,
      logger: { ...nullLogger, info },
      unreadBytes: () => 0,
    } as unknown as ApiModules
  }
}
