import type { ClusterVolumeJson, ClusterVolumeListJson, MoveJson } from '../../common/api/cluster-volume.js'
import type { NodeNameJson } from '../../common/api/node.js'
import { printable } from '../../common/printable.js'
import { labelledSizeBytes } from '../../common/rules/volume-size.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { humanSize } from '../format/units.js'
import { getNode } from '../node-reference.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import { type Poller, pollerFor } from '../polling.js'
import { sizeOf, volumePath } from './cluster.js'
import { type Replica, runningReplicas, waitForReplicas } from './stopped-tasks.js'

const POLL_MS = 200
/** The least time between two lines of progress, in ms. */
const PROGRESS_MS = 1_000
/** How long the new home may take to make its verified copy the volume, in ms. */
const ACTIVATION_TIMEOUT_MS = 60_000

export interface MoveFlags {
  readonly cancel?: boolean
  readonly detach?: boolean
  readonly dryRun?: boolean
  readonly force?: boolean
  readonly quiet?: boolean
}

/** `volume move`. */
export async function moveVolume(
  cli: Cli,
  name: string,
  reference: string | undefined,
  flags: MoveFlags,
): Promise<void> {
  const api = await cli.api()
  if (flags.cancel) {
    if (reference !== undefined || flags.detach || flags.dryRun || flags.force)
      throw new Exit(1, '--cancel takes only the name of the volume')
    await api.post(`${volumePath(name)}/cancel-move`)
    return cli.out(`${name}\n`)
  }
  if (reference === undefined) throw new Exit(1, `name the node to move the volume to: shoal volume move ${name} NODE`)
  const query = { node: (await getNode(api, reference)).ID, force: flags.force, dryRun: flags.dryRun }
  const poller = pollerFor(api, cli)
  // With --force, the user accepts that a service cannot run on the target.
  const replicas = flags.detach || flags.dryRun || flags.force ? [] : await runningReplicas(poller, name)
  const move = await api.post<MoveJson>(`${volumePath(name)}/move`, { query })
  if (flags.dryRun) return showDryRun(api, cli, move)
  const print = (line: string): void => (flags.quiet ? undefined : cli.out(`${printable(line)}\n`))
  print(
    isConversion(move) && !move.Conversion
      ? `converting ${name} on ${move.Source.Hostname}`
      : `moving ${describe(move)}`,
  )
  if (flags.detach) return move.WaitingFor ? print(`the move waits: ${move.WaitingFor}`) : undefined
  await waitForMove(poller, move, print)
  await waitForMovedReplicas(poller, replicas, move, print)
}

/** Moves the volumes whose home is the node, one move at a time, to nodes that the managers choose. */
export async function moveVolumesOff(api: Api, cli: Cli, nodeId: string): Promise<void> {
  for (;;) {
    const [volume] = await volumesAt(api, nodeId)
    if (volume === undefined) return
    const poller = pollerFor(api, cli)
    const replicas = await runningReplicas(poller, volume.Name)
    const move = await api.post<MoveJson>(`${volumePath(volume.Name)}/move`)
    const print = (line: string): void => cli.out(`${printable(line)}\n`)
    print(`moving ${describe(move)}`)
    await waitForMove(poller, move, print)
    await waitForMovedReplicas(poller, replicas, move, print)
  }
}

/** Follows the move that a drain of the node has begun, or begins it, unless the volume has left already. */
export async function waitForStandbyMove(api: Api, cli: Cli, name: string, nodeId: string): Promise<void> {
  const poller = pollerFor(api, cli)
  const read = (): Promise<ClusterVolumeJson> => poller.get(volumePath(name))
  const { Home, Standby } = await read()
  if (Home?.NodeID !== nodeId) return
  const move = await api
    .post<MoveJson>(`${volumePath(name)}/move`, { query: { node: Standby?.NodeID } })
    .catch(async (caught: unknown) => {
      if ((await read()).Home?.NodeID === nodeId) throw caught
      return null
    })
  if (move === null) return
  const print = (line: string): void => cli.out(`${printable(line)}\n`)
  print(`moving ${describe(move)}`)
  await waitForMove(poller, move, print)
}

/** The volumes whose home is the node. None if the daemon has no volume homes. */
export async function volumesAt(api: Api, nodeId: string): Promise<ClusterVolumeJson[]> {
  const { Volumes } = await api.get<ClusterVolumeListJson>('/shoal/volumes').catch((caught: unknown) => {
    if (caught instanceof ApiError && caught.status === 404) return { Volumes: [] }
    throw caught
  })
  return Volumes.filter((v) => v.Home?.NodeID === nodeId)
}

const isConversion = ({ Source, Target }: MoveJson): boolean => Source.NodeID === Target.NodeID

const describe = ({ Volumes, Conversion, Source, Target }: MoveJson): string =>
  Conversion
    ? `${Conversion} on ${Target.Hostname}`
    : `${Volumes.join(', ')} from ${Source.Hostname} to ${Target.Hostname}`

async function showDryRun(api: Api, cli: Cli, move: MoveJson): Promise<void> {
  const volumes = await Promise.all(
    move.Volumes.map((name) => api.get<ClusterVolumeJson>(volumePath(name), { size: true })),
  )
  const sizes = volumes.map((v) => sizeOf({ ...v, Home: v.Home ?? move.Source }))
  const [bytes, free] = [sizes.reduce((a, b) => a + b, 0), move.Target.FreeBytes]
  if (move.WaitingFor) cli.out(`${printable(`would wait: ${move.WaitingFor}`)}\n`)
  if (sizes.includes(-1))
    throw new Exit(1, `node ${move.Source.Hostname} did not report the size of ${move.Volumes.join(', ')}: try again`)
  if (free === undefined) throw new Exit(1, `node ${move.Target.Hostname} did not report its free space: try again`)
  const services = [...new Set(volumes.flatMap((v) => v.Services))]
  cli.out(`${printable(`would move ${describe(move)}`)}: ${humanSize(bytes)}, with ${humanSize(free)} free there\n`)
  if (services.length > 0) cli.out(`would restart ${services.join(', ')}\n`)
  const hasCopy = (v: ClusterVolumeJson): boolean => !!move.ToStandby && v.Standby?.NodeID === move.Target.NodeID
  const neededBytes = volumes.reduce(
    (sum, v, i) => sum + (hasCopy(v) ? 0 : (!move.Conversion && labelledSizeBytes(v.Labels)) || sizes[i]!),
    0,
  )
  if (neededBytes > free)
    throw new Exit(1, `not enough space on ${move.Target.Hostname}: free some, or choose another node`)
}

/** Waits for those of the replicas that ran on the move's source. */
export function waitForMovedReplicas(
  poller: Poller,
  replicas: readonly Replica[],
  { Source, Target, Conversion }: Pick<MoveJson, 'Source' | 'Target' | 'Conversion'>,
  print: (line: string) => void,
): Promise<void> {
  const moved = replicas.filter(({ task }) => Conversion || task.NodeID === Source.NodeID)
  return waitForReplicas(poller, moved, { node: Target, undo: `move the volume back to ${Source.Hostname}` }, print)
}

export const isActiveAtHome = ({ Home, Copies, Generation }: ClusterVolumeJson): boolean =>
  Copies.some((c) => c.NodeID === Home?.NodeID && c.State === 'active' && c.Generation === Generation)

/** A restore that the move has waited for may have given it another source than it had when it was requested. */
const formerHomeOf = ({ Copies, FormerCopies, Generation }: ClusterVolumeJson): NodeNameJson | undefined =>
  FormerCopies?.find((f) => f.Reason === 'move' && f.Generation === Generation - 1) ??
  Copies.find((c) => (c.State === 'active' || c.State === 'retired') && c.Generation === Generation - 1)

/** Prints the move's progress until the target has the volumes. The move does not depend on this command. */
export async function waitForMove(poller: Poller, move: MoveJson, print: (line: string) => void): Promise<void> {
  const [name] = move.Volumes as [string]
  let shown = { line: '', step: '', atMs: 0 }
  let switchedMs: number | undefined
  const read = (): Promise<ClusterVolumeJson[]> =>
    Promise.all(move.Volumes.map((n) => poller.get<ClusterVolumeJson>(volumePath(n)))).catch((caught: Error) => {
      throw new Exit(1, `${caught.message}\nthe move may go on: see \`shoal volume ls --cluster\``)
    })
  const statusOf = (volumes: ClusterVolumeJson[], answeredMs: number): OperationStatus => {
    const { Home, Move, LastMove } = volumes[0]!
    if (Move?.ID !== move.ID) {
      if (LastMove?.ID !== move.ID)
        return failed(`another move of ${name} has followed this one: see \`shoal volume ls --cluster\``)
      if (LastMove.Error !== '')
        return failed(
          printable(`failed to move ${name}: ${LastMove.Error}; it stays on ${(Home ?? move.Source).Hostname}`),
        )
      const inactive = volumes.find((v) => !isActiveAtHome(v))
      const source = formerHomeOf(volumes[0]!) ?? move.Source
      if (inactive === undefined)
        return {
          state: 'completed',
          message: move.ToStandby
            ? `moved; ${move.Source.Hostname} is the standby now`
            : move.Conversion
              ? 'converted and verified; the old copies stay until `shoal volume prune --retired`'
              : `${isConversion(move) ? 'converted' : 'moved'} and verified; the old copy stays on ${source.Hostname} until \`shoal volume prune --retired\``,
        }
      switchedMs ??= answeredMs
      if (answeredMs - switchedMs < ACTIVATION_TIMEOUT_MS) return { state: 'running' }
      return failed(
        printable(
          `${inactive.Name} was copied to ${move.Target.Hostname}, its new home, but that node has not put it to use: see \`shoal volume ls --cluster\` and the node's log`,
        ),
      )
    }
    const sum = (key: 'ReceivedBytes' | 'TotalBytes'): number =>
      volumes.reduce((n, v) => n + (v.Move?.Progress?.[key] ?? 0), 0)
    const attempt = Move.Attempt > 1 ? ` (attempt ${Move.Attempt})` : ''
    const copied =
      sum('TotalBytes') === 0
        ? ''
        : `: ${humanSize(Math.min(sum('ReceivedBytes'), sum('TotalBytes')))} of ${humanSize(sum('TotalBytes'))}`
    const line =
      Move.Phase === 'copying'
        ? (Move.Blocked ?? `copying while the tasks run${attempt}${copied}`)
        : 'stopping the tasks and copying the last changes'
    const step = Move.Phase + attempt
    if (line !== shown.line && (step !== shown.step || answeredMs - shown.atMs >= PROGRESS_MS))
      shown = { line, step, atMs: answeredMs }
    return { state: 'running', message: shown.line }
  }
  await followOperation(poller, { read, statusOf, intervalMs: POLL_MS }, print)
}
