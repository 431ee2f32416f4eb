// A mock daemon on a unix socket that records requests and runs nothing: enough for `docker compose` and `shoal
// compose`.
import type { IncomingMessage, ServerResponse } from 'node:http'
import { MockServer, readRequest } from './mock-server.js'

type Json = Record<string, unknown>

export interface Created {
  readonly Id: string
  Name: string
  State: string
  readonly Body: Json & { Labels: Record<string, string>; HostConfig: Json; NetworkingConfig?: Json; Image: string }
}

export class MockEngine extends MockServer {
  readonly requests: string[] = []
  readonly containers = new Map<string, Created>()
  readonly networks = new Map<string, Json & { Id: string; Name: string; Labels: Record<string, string> }>()
  readonly volumes = new Map<string, Json & { Name: string; Labels: Record<string, string> }>()
  /** Images that are not here and cannot be pulled. */
  readonly missing = new Set<string>()
  /** Listed for every container. */
  mounts: object[] = []
  readonly #listeners = new Set<ServerResponse>()
  #next = 1

  static listen(socket: string): Promise<MockEngine> {
    return new MockEngine().open(socket)
  }

  override async close(): Promise<void> {
    for (const l of this.#listeners) l.destroy()
    await super.close()
  }
  /** What was asked for since the last call, without what only looks. */
  changes(): string[] {
    return this.requests.splice(0).filter((r) => !r.startsWith('GET') && !r.startsWith('HEAD'))
  }

  #id(): string {
    return (this.#next++).toString(16).padStart(12, '0').padEnd(64, '0')
  }

  #find(reference: string): Created | undefined {
    const name = decodeURIComponent(reference)
    return [...this.containers.values()].find((c) => c.Id.startsWith(name) || c.Name === name.replace(/^\//, ''))
  }

  #emit(type: string, action: string, id: string, attributes: object): void {
    const now = Date.now()
    const event = {
      Type: type,
      Action: action,
      Actor: { ID: id, Attributes: attributes },
      time: now / 1000,
      timeNano: now * 1e6,
    }
    for (const l of this.#listeners) l.write(`${JSON.stringify({ status: action, id, ...event })}\n`)
  }

  #summary(c: Created): Json {
    const networks = (c.Body.NetworkingConfig?.EndpointsConfig ?? {}) as Json
    return {
      Id: c.Id,
      Names: [`/${c.Name}`],
      Image: c.Body.Image,
      ImageID: imageId(c.Body.Image),
      Command: 'x',
      Created: 1,
      Ports: [],
      Labels: c.Body.Labels ?? {},
      State: c.State,
      Status: c.State === 'running' ? 'Up 1 second' : 'Exited (0) 1 second ago',
      Mounts: this.mounts,
      NetworkSettings: { Networks: networks },
      HostConfig: { NetworkMode: c.Body.HostConfig.NetworkMode },
    }
  }

  protected async answer(q: IncomingMessage, a: ServerResponse): Promise<unknown> {
    const { url, path, body, wanted, isLabelled } = await readRequest(q)
    this.requests.push(`${q.method} ${path}`)
    a.setHeader('Api-Version', '1.45').setHeader('Ostype', 'linux').setHeader('Content-Type', 'application/json')
    const ok = (value: unknown, status = 200): void => void a.writeHead(status).end(JSON.stringify(value))
    const none = (what: string): void => ok({ message: `No such ${what}` }, 404)
    const [, noun, name = '', verb] = path.split('/')
    const network = [...this.networks.values()].find((n) => n.Id === name || n.Name === decodeURIComponent(name))
    switch (`${q.method} ${noun}`) {
      case 'HEAD _ping':
      case 'GET _ping':
        return void a.end('OK')
      case 'GET version':
        return ok({ Version: '26.1.5', ApiVersion: '1.45', MinAPIVersion: '1.24', Os: 'linux', Arch: 'amd64' })
      case 'GET info':
        return ok({
          ID: 'x',
          OSType: 'linux',
          Architecture: 'x86_64',
          Swarm: { LocalNodeState: 'inactive' },
          Plugins: {},
        })
      case 'GET events':
        this.#listeners.add(a)
        a.on('close', () => this.#listeners.delete(a))
        return void a.writeHead(200).flushHeaders()
      case 'GET images': {
        const image = decodeURIComponent(path.slice('/images/'.length, -'/json'.length))
        if (path === '/images/json') return ok([])
        if (this.missing.has(image)) return none(`image: ${image}`)
        return ok({
          Id: imageId(image),
          RepoTags: [image],
          Config: { Volumes: null },
          Os: 'linux',
          Architecture: 'amd64',
          Size: 1,
        })
      }
      case 'GET networks':
        if (!name)
          return ok(
            [...this.networks.values()].filter(
              (n) => isLabelled(n.Labels) && wanted('name').every((w) => n.Name.includes(w)),
            ),
          )
        return network ? ok(network) : none(`network: ${name}`)
      case 'POST networks': {
        const made = {
          ...body,
          Id: this.#id(),
          Name: String(body.Name),
          Labels: (body.Labels ?? {}) as Record<string, string>,
          Containers: {},
        }
        this.networks.set(made.Name, made)
        return ok({ Id: made.Id }, 201)
      }
      case 'DELETE networks': {
        if (!network) return none(`network: ${name}`)
        this.networks.delete(network.Name)
        return void a.writeHead(204).end()
      }
      case 'GET volumes':
        if (!name) return ok({ Volumes: [...this.volumes.values()].filter((v) => isLabelled(v.Labels)) })
        return this.volumes.has(name) ? ok(this.volumes.get(name)) : none(`volume: ${name}`)
      case 'POST volumes': {
        const volume = {
          ...body,
          Name: String(body.Name),
          Labels: (body.Labels ?? {}) as Record<string, string>,
          Driver: 'local',
        }
        this.volumes.set(volume.Name, volume)
        return ok(volume, 201)
      }
      case 'DELETE volumes':
        return this.volumes.delete(name) ? void a.writeHead(204).end() : none(`volume: ${name}`)
      case 'GET containers':
      case 'POST containers':
      case 'PUT containers':
      case 'DELETE containers':
        return this.#container(q.method ?? '', name, verb ?? '', { url, body, ok, none, isLabelled, answer: a })
    }
    return none(path)
  }

  #container(
    method: string,
    name: string,
    verb: string,
    r: {
      url: URL
      body: Json
      ok: (value: unknown, status?: number) => void
      none: (what: string) => void
      isLabelled: (labels: Record<string, string>) => boolean
      answer: ServerResponse
    },
  ): unknown {
    if (method === 'GET' && name === 'json') {
      const all = ['1', 'true'].includes(r.url.searchParams.get('all') ?? '')
      return r.ok(
        [...this.containers.values()]
          .filter((c) => r.isLabelled(c.Body.Labels) && (all || c.State === 'running'))
          .map((c) => this.#summary(c)),
      )
    }
    if (method === 'POST' && name === 'create') {
      const c = {
        Id: this.#id(),
        Name: r.url.searchParams.get('name') ?? 'x',
        State: 'created',
        Body: r.body as Created['Body'],
      }
      if (this.#find(c.Name))
        return r.ok({ message: `Conflict. The container name "/${c.Name}" is already in use` }, 409)
      this.containers.set(c.Id, c)
      return r.ok({ Id: c.Id, Warnings: [] }, 201)
    }
    const c = this.#find(name)
    if (!c) return r.none(`container: ${name}`)
    const labels = { ...c.Body.Labels, name: c.Name }
    const done = (): void => void r.answer.writeHead(204).end()
    if (method === 'DELETE') {
      this.containers.delete(c.Id)
      this.#emit('container', 'destroy', c.Id, labels)
      return done()
    }
    if (method === 'PUT') return void r.answer.writeHead(200).end()
    switch (verb) {
      case 'json':
        return r.ok({
          Id: c.Id,
          Name: `/${c.Name}`,
          Image: imageId(c.Body.Image),
          Config: c.Body,
          HostConfig: c.Body.HostConfig,
          State: { Status: c.State, Running: c.State === 'running', ExitCode: 0 },
          Mounts: [],
          NetworkSettings: { Networks: c.Body.NetworkingConfig?.EndpointsConfig ?? {}, Ports: {} },
        })
      case 'start':
        c.State = 'running'
        this.#emit('container', 'start', c.Id, labels)
        return done()
      case 'stop':
      case 'kill':
        c.State = 'exited'
        this.#emit('container', 'die', c.Id, { ...labels, exitCode: '0' })
        return done()
      case 'rename':
        c.Name = r.url.searchParams.get('name') ?? c.Name
        return done()
    }
    return r.none(`verb ${verb}`)
  }
}

export const imageId = (image: string): string =>
  `sha256:${Buffer.from(image).toString('hex').padEnd(64, '0').slice(0, 64)}`
