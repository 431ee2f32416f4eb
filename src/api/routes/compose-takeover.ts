// The routes that find and stop a project of `compose up`. The leader uses them
// (docs/internals/projects.md, "Takeover").

import { statSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import type { FastifyInstance } from 'fastify'
import {
  COMPOSE_PROJECT_LABEL,
  type ComposeContainer,
  type ComposeMount,
  type ComposeResources,
} from '../../common/api/compose-host.js'
import { conflict, isKind, ShoalError } from '../../common/index.js'
import { isSystemPath } from '../../common/rules/mount-paths.js'
import { summarizeTree } from '../../common/rules/volume-source.js'
import type { ContainerView } from '../../engine/index.js'
import type { NetworkRecord } from '../../overlay/index.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { networkJson } from '../convert/network.js'
import { networkEvent } from '../object-events.js'
import { isTaskContainer } from '../task-containers.js'
import { CREATE, type CreateBody, localSpec } from './networks.js'

type P = { Params: { name: string } }
type Body = { readonly Containers?: string[] | null; readonly Networks?: CreateBody[] | null }

/** How many entries of a mounted directory are examined. */
const ENTRIES_MAX = 1000
/** How long a node waits until the stack's network of the same name is gone, and how often it checks. */
const RELEASE_TIMEOUT_MS = 30_000
const RELEASE_POLL_INTERVAL_MS = 100

/** Registers the nodes' routes. */
export function registerComposeTakeover(app: FastifyInstance, m: ApiModules): void {
  app.get<P>('/shoal/node/compose/:name', ({ params }) => localResources(m, params.name))

  for (const [verb, change] of Object.entries({ stop, start, remove })) {
    app.post<P>(`/shoal/node/compose/:name/${verb}`, async (request) => {
      const project = request.params.name
      const body = object<Body>(request.body, { Containers: 'string[]', Networks: [CREATE] }, 'project')
      const containers = containersOf(m, project).filter(({ id }) => body.Containers?.includes(id))
      const networks = (body.Networks ?? []).filter((network) => network?.Labels?.[COMPOSE_PROJECT_LABEL] === project)
      await change(m, { project, containers, networks })
      return {}
    })
  }
}

const containersOf = ({ engine }: ApiModules, project: string): ContainerView[] =>
  engine.containers.list().filter((c) => c.config.Labels?.[COMPOSE_PROJECT_LABEL] === project && !isTaskContainer(c))

const networksOf = ({ engine }: ApiModules, project: string): NetworkRecord[] =>
  engine.networks.networks().filter((n) => n.scope === 'local' && n.labels[COMPOSE_PROJECT_LABEL] === project)

async function localResources(m: ApiModules, project: string): Promise<ComposeResources> {
  const { networks, volumes } = m.engine
  const containers = containersOf(m, project)
  return {
    Containers: await Promise.all(containers.map((container) => containerJson(m, container))),
    Networks: networksOf(m, project).map((network) => ({
      Name: network.name,
      OtherContainers: networks
        .endpoints(network.id)
        .flatMap(({ sandboxId, name }) => (containers.some(({ id }) => id === sandboxId) ? [] : name)),
      Definition: networkJson(network, networks, [], false),
    })),
    Volumes: [...volumes.copies.active()].flatMap((v) => (v.labels?.[COMPOSE_PROJECT_LABEL] === project ? v.name : [])),
    Dockerd: (await m.findDockerdProject?.(project)) ?? null,
  }
}

const containerJson = async (
  m: ApiModules,
  { id, name, config, state, mounts }: ContainerView,
): Promise<ComposeContainer> => ({
  ID: id,
  Name: name,
  Hostname: config.Hostname ?? '',
  Labels: Object.fromEntries(
    Object.entries(config.Labels ?? {}).filter(([key]) => key.startsWith('com.docker.compose.')),
  ),
  IsRunning: ['running', 'paused', 'restarting'].includes(state.status),
  Mounts: await Promise.all(
    mounts
      .filter(({ type }) => type === 'bind' || type === 'volume')
      .map(async (mount) => {
        const path = (mount.type === 'bind' && m.hostPath?.(mount.source)) || mount.source
        const Kind = mount.type === 'volume' ? 'directory' : kindOf(path)
        return {
          Volume: mount.name,
          Source: mount.source,
          Destination: mount.destination,
          IsWritable: mount.rw,
          Kind,
          ...(Kind === 'directory' &&
            (mount.type === 'volume' || !isSystemPath(mount.source)) &&
            (await contentsOf(path))),
        }
      }),
  ),
})

/** Looks at the first entries of a directory. Empty files do not count, since the engine creates them as mount points. */
async function contentsOf(path: string): Promise<Pick<ComposeMount, 'IsEmpty' | 'SizeBytes'>> {
  try {
    const { entries, sizeBytes } = await summarizeTree({ path: await realpath(path) }, ENTRIES_MAX)
    return { IsEmpty: entries <= ENTRIES_MAX && sizeBytes === 0, SizeBytes: sizeBytes }
  } catch {
    // It changes right now, or the volume is not mounted. Either way it may have data.
    return {}
  }
}

function kindOf(path: string): ComposeMount['Kind'] {
  const stats = statSync(path, { throwIfNoEntry: false })
  if (stats?.isDirectory()) return 'directory'
  return stats?.isFile() ? 'file' : 'other'
}

/** The containers and networks of a project that a request names. */
interface Selection {
  readonly project: string
  readonly containers: readonly ContainerView[]
  readonly networks: readonly CreateBody[]
}

/** Stops the containers, and then removes the networks. */
async function stop(m: ApiModules, { project, containers, networks }: Selection): Promise<void> {
  await changeAll(containers, (id) => m.engine.containers.stop(id))
  for (const network of networksOf(m, project).filter(({ name }) => networks.some(({ Name }) => Name === name))) {
    await m.engine.networks.removeNetwork(network.id)
    m.engine.events.publish(networkEvent('destroy', network))
  }
}

/** Creates the networks that are missing, and then starts the containers. */
async function start(m: ApiModules, { containers, networks }: Selection): Promise<void> {
  const deadlineMs = m.clock.monotonic() + RELEASE_TIMEOUT_MS
  for (const body of networks) {
    const scope = (): string | undefined => m.engine.networks.networks().find(({ name }) => name === body.Name)?.scope
    while (scope() === 'swarm') {
      if (m.clock.monotonic() > deadlineMs) throw conflict('networkNameInUse', `the stack still uses ${body.Name}`)
      await m.clock.sleep(RELEASE_POLL_INTERVAL_MS)
    }
    if (scope() === 'local') continue
    const spec = localSpec(body, body.Driver || 'bridge')
    const created = await m.engine.networks.createNetwork(spec).catch((error: unknown) => {
      if (ShoalError.from(error).code !== 'subnetOverlap') throw error
      // Its subnet was free meanwhile. The node's first task takes one for the gateway bridge.
      return m.engine.networks.createNetwork({ ...spec, ipam: { ...spec.ipam, pools: [] } })
    })
    m.engine.events.publish(networkEvent('create', created))
  }
  await changeAll(containers, (id) => m.engine.containers.start(id))
}

/** Removes stopped containers, and keeps their volumes. */
function remove(m: ApiModules, { containers }: Selection): Promise<void> {
  return changeAll(containers, (id) => m.engine.containers.remove(id, { force: false, volumes: false, link: false }))
}

/** Waits for all changes before it throws the first error, so that the next request cannot overtake one. */
async function changeAll(containers: readonly ContainerView[], change: (id: string) => Promise<void>): Promise<void> {
  for (const result of await Promise.allSettled(containers.map(({ id }) => change(id))))
    if (result.status === 'rejected' && !isKind(result.reason, 'notModified')) throw result.reason
}
