// PostgreSQL's lock file does not work across PID namespaces, and Redis has none, so the engine keeps a second server off a
// data directory (docs/reference/volumes.md, "Databases without the label").
import { isDeepStrictEqual } from 'node:util'
import { conflict } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { VOLUME_HAS_WRITER } from '../../common/rules/volume-writers.js'
import type { LiveContainer } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { MountRecord } from '../container/record.js'
import type { EngineContext } from '../context.js'
import { volumeWriters } from '../mounts/writers.js'
import { ContainerServers } from './container-servers.js'
import type { Expectation } from './entrypoint.js'
import type { ServerData } from './server-options.js'

/** How long after its start a container with the same command may take to show its server, in ms. */
const SERVER_START_MS = 10_000
const POLL_MS = 100
/** A container with such a command has a server only because somebody has started one with `exec`. */
const IDLE_COMMAND = /^(\S*sh -c )?(\S*\/)?((sleep|tail|cat)\b[^;&|\n]*|(ba|a)?sh)$/

/**
 * Call it when the container is created, and its process does not run yet. Of concurrent starts, each is compared with
 * those that came here before it. @throws conflict `volumeHasWriter`
 */
export async function refuseSecondServer(ctx: EngineContext, container: Container, live: LiveContainer): Promise<void> {
  container.volumeClaim = { created: live }
  if (!container.record.mounts.some(isWritable)) return
  const others = ctx.registry.all().flatMap((other) => {
    const process = other.live ?? other.volumeClaim?.created
    return process && other !== container && mayShareData(container, other) ? new ContainerServers(other, process) : []
  })
  if (others.length === 0) return
  const own = new ContainerServers(container, live)
  const expectation = await own.expected()
  const certain = expectation.servers.filter((server) => server.isCertain && server.files !== null)
  for (const other of certain.length > 0 ? others : []) {
    const running = await other.running()
    const theirs = running.length > 0 ? running : (await other.expected()).servers.filter((s) => s.isCertain)
    for (const server of certain) for (const used of theirs) await refuseOverlap(ctx, [own, server], [other, used])
  }
  if (certain.some((server) => server.kind === 'Redis')) return
  if (IDLE_COMMAND.test([container.record.config.Cmd ?? []].flat().join(' '))) return
  // Whatever the entrypoint is, the same command starts the same server. One replica stands for those with its mounts.
  const replicas = others.filter((other) => hasSameCommand(container, other.container, expectation)).reverse()
  for (const other of new Map(replicas.map((replica) => [mountsKey(replica.container), replica])).values())
    for (const server of await serversOnceStarted(ctx, other, expectation))
      if (!server.directory.includes(other.hostname) || own.hostname === other.hostname)
        await refuseOverlap(ctx, [own, server], [other, server])
}

type Use = readonly [ContainerServers, ServerData]

async function refuseOverlap(ctx: EngineContext, [own, server]: Use, [other, used]: Use): Promise<void> {
  if (server.kind !== used.kind || !server.files?.some((file) => used.files?.includes(file))) return
  const [ours, theirs] = [await own.locate(server.directory), await other.locate(used.directory)]
  if (!ours || !theirs?.ids.some((id) => ours.ids.includes(id))) return
  const { type, name, source } = ours.mount
  // Caches can share a directory. Two PostgreSQL servers never can, and a label is easily copied to all volumes.
  if (server.kind === 'Redis' && type === 'volume' && volumeWriters(ctx, name) === 'shared') return
  throw conflict(
    VOLUME_HAS_WRITER,
    `${type === 'volume' ? `volume ${name}` : source} is in use by ${used.kind} in container ${other.container.name}, and a second server would destroy the data in ${printable(server.directory)}: stop that container or its service, or give each server its own directory`,
    { containerId: other.container.id },
  )
}

async function serversOnceStarted(
  { clock }: EngineContext,
  other: ContainerServers,
  { mayStartServer }: Expectation,
): Promise<ServerData[]> {
  const ageMs = other.live.startedAtMs > 0 ? Math.max(0, clock.now() - other.live.startedAtMs) : 0
  const endMs = clock.monotonic() + (mayStartServer ? SERVER_START_MS - ageMs : 0)
  for (;;) {
    const servers = await other.running()
    const isInUse = await Promise.all(servers.map(async (s) => s.files?.length && (await other.locate(s.directory))))
    if (isInUse.some(Boolean) || !other.container.isActive || clock.monotonic() >= endMs) return servers
    await clock.sleep(POLL_MS)
  }
}

const isWritable = ({ type, rw }: MountRecord): boolean => rw && (type === 'volume' || type === 'bind')

/** A cheap test, so that containers with volumes of their own are not examined. */
function mayShareData(a: Container, b: Container): boolean {
  const contains = (outer: MountRecord, inner: MountRecord): boolean =>
    outer.source !== '' && `${inner.source}/`.startsWith(`${outer.source.replace(/\/$/, '')}/`)
  const overlap = (x: MountRecord, y: MountRecord): boolean =>
    x.type === 'volume' && y.type === 'volume' ? x.name === y.name : contains(x, y) || contains(y, x)
  return a.record.mounts.some((x) => isWritable(x) && b.record.mounts.some((y) => isWritable(y) && overlap(x, y)))
}

function hasSameCommand(own: Container, other: Container, { dependsOn }: Expectation): boolean {
  const [a, b] = [own, other].map(({ record: { path, args, config } }) => [
    path,
    args,
    (config.Env ?? []).filter((entry) => dependsOn(entry.split('=', 1)[0]!)).sort(),
  ])
  return isDeepStrictEqual(a, b)
}

const mountsKey = ({ record }: Container): string =>
  JSON.stringify(record.mounts.filter(isWritable).map((m) => [m.name, m.source, m.subpath, m.destination]))
