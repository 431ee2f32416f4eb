import type { ClusterVolumeJson } from '../../common/api/cluster-volume.js'
import { timeText } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import { secondsText } from '../../common/rules/volume-standby.js'
import { type Cli, Exit } from '../command.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import { type Poller, pollerFor } from '../polling.js'
import { CUT_OFF, confirmChange, volumePath } from './cluster.js'
import { isActiveAtHome } from './move.js'
import { waitForReplicas } from './stopped-tasks.js'

/** How long the standby may take to become the home, in ms. */
const TAKEOVER_TIMEOUT_MS = 120_000

export interface FailoverFlags {
  readonly detach?: boolean
  readonly force?: boolean
}

/** `volume failover`. */
export async function failOverVolume(cli: Cli, name: string, flags: FailoverFlags): Promise<void> {
  const api = await cli.api()
  const path = `${volumePath(name)}/failover`
  const print = (line: string): void => cli.out(`${printable(line)}\n`)
  const before = await api.get<ClusterVolumeJson>(volumePath(name))
  const { AgeSeconds } = await api.post<{ AgeSeconds?: number | null }>(path, { query: { dryRun: true } })
  const { Home, Standby } = before
  const ageSeconds = AgeSeconds ?? Standby?.AgeSeconds ?? null
  if (!Home || !Standby || ageSeconds === null)
    throw new Exit(1, `the standby of volume ${name} has not reported the age of its snapshot: try again`)
  const ageMs = ageSeconds * 1000
  print(`the standby on ${Standby.Hostname} has the data of ${timeText(Date.now() - ageMs)}, ${secondsText(ageMs)} ago`)
  if (before.LastBackup && Date.parse(before.LastBackup) > Date.now() - ageMs)
    print(`the volume's last backup is newer, from ${timeText(Date.parse(before.LastBackup))}: see "shoal backup ls"`)
  if (Standby.Error) print(`its status: ${Standby.Error}`)
  const loss = `WARNING! Tasks will run on ${Standby.Hostname}, without all that was written to ${name} on ${Home.Hostname} since then.`
  await confirmChange(cli, flags.force, printable(Standby.Armed ? loss : `${loss} ${CUT_OFF}`))
  const { Replicas } = await api.post<{ Replicas: { Service: string; Slot: number }[] }>(path)
  if (flags.detach) return
  const poller = pollerFor(api, cli)
  const after = await waitForTakeover(poller, before, print)
  const replicas = Replicas.map(({ Service, Slot }) => ({
    service: Service,
    task: { Slot, CreatedAt: after.LastFailover!.Time },
  }))
  await waitForReplicas(poller, replicas, { node: after.Home!, undo: 'restore a backup' }, print)
}

function waitForTakeover(
  poller: Poller,
  { Name, LastFailover }: ClusterVolumeJson,
  print: (line: string) => void,
): Promise<ClusterVolumeJson> {
  const deadlineMs = poller.clock.monotonic() + TAKEOVER_TIMEOUT_MS
  const statusOf = (volume: ClusterVolumeJson, nowMs: number): OperationStatus => {
    const done = volume.LastFailover
    if (done && done.Time !== LastFailover?.Time && isActiveAtHome(volume))
      return {
        state: 'completed',
        message: `${Name} is on ${done.To}; the old copy stays on ${done.From} until \`shoal volume prune --retired\``,
      }
    if (nowMs < deadlineMs) return { state: 'running', message: 'waiting for the standby to take over' }
    return failed(`the standby has not taken over ${Name}: see \`shoal volume ls --cluster\` and its node's log`)
  }
  return followOperation(poller, { read: () => poller.get<ClusterVolumeJson>(volumePath(Name)), statusOf }, print)
}
