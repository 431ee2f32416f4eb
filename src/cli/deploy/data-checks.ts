// The refusals that keep a stack from starting with the wrong data, or without it.
import { unlessAborted } from '../../common/abort.js'
import type { ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import type { ComposeHost } from '../../common/api/compose-host.js'
import { humanSize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { Exit, readLine } from '../command.js'
import { socketOf } from '../dial.js'
import { projectHosts } from './compose-host.js'
import type { DeployContext } from './contract.js'
import { needsConfirmation, type SourcePlan } from './data-source.js'
import { resolveSource } from './local-source.js'
import { findLocalWriter } from './local-writers.js'

/** Checks a first deploy for data of the project that no takeover reaches. */
export async function checkOtherData(
  deploy: DeployContext,
  project: Project,
  plans: readonly SourcePlan[],
): Promise<void> {
  const { flags, progress } = deploy
  const { Hosts, Unreachable, isDeployed } = await projectHosts(deploy, project.name)
  if (isDeployed || flags.data === 'empty') return
  const isTakeover = Hosts.some((host) => host.Containers.length > 0)
  if (Unreachable.length > 0 && !isTakeover)
    progress.warn(`cannot ask ${Unreachable.join(', ')} whether "compose up" has data of ${project.name} there`)
  const unfilled = plans.find(({ status }) => (status.Contents?.State ?? 'empty') === 'empty')
  for (const host of Hosts) {
    if (host.Dockerd) await checkDockerd(deploy, project, host)
    if (isTakeover || !unfilled || flags.data === 'copy') continue
    if (plans.some(({ status }) => status.Contents) || (await isThisMachine(deploy, host))) continue
    throw new Exit(
      1,
      `project ${project.name} has run on ${host.Hostname}, whose ${unfilled.source.displayPath} may differ from this machine's: run "shoal compose create" in its directory there so that the deploy takes its data, or use this machine's with --data copy`,
    )
  }
}

async function isThisMachine({ api }: DeployContext, host: ComposeHost): Promise<boolean> {
  if (socketOf(api.target) === null) return false
  return (await api.get<{ Swarm: { NodeID: string } }>('/info')).Swarm.NodeID === host.NodeID
}

async function checkDockerd({ api }: DeployContext, project: Project, host: ComposeHost): Promise<void> {
  const { Containers, IsRunning, Volumes } = host.Dockerd!
  const listed = await api.get<ClusterVolumeListJson>('/shoal/volumes')
  const names = Object.values(project.volumes).map(({ name }) => name ?? '')
  const missing = names.filter((name) => !listed.Volumes.some(({ Name }) => Name === name))
  // `shoal migrate` leaves dockerd's files in place.
  const isMigrated = host.Containers.length > 0 || missing.length === 0
  const hasData = missing.some((name) => Volumes.includes(name)) || (Containers > 0 && missing.length === names.length)
  if (!IsRunning && (isMigrated || !hasData)) return
  throw new Exit(
    1,
    `dockerd on ${host.Hostname} ${IsRunning ? 'runs' : 'has data of'} project ${project.name}: stop dockerd and run "shoal migrate" there, and then deploy again. To start without that data, use --data empty`,
  )
}

/** Refuses to copy a directory that a container of this machine may be writing to, such as a running database's. */
export function checkLocalWriters(project: Project, plans: readonly SourcePlan[]): void {
  for (const { source, decision } of plans) {
    if (decision.action !== 'copy' && decision.action !== 'replace') continue
    const writer = findLocalWriter(resolveSource(source, project.directory))
    if (writer)
      throw new Exit(
        1,
        `${source.displayPath} is in use by ${writer} in a container on this machine: stop it, as with "docker --context default compose stop", and run the command again`,
      )
  }
}

/** Asks before a large first copy, unless `--data` has answered. */
export async function confirmCopies(
  { context, flags, progress, signal }: DeployContext,
  plans: readonly SourcePlan[],
): Promise<void> {
  const large = plans.filter(needsConfirmation)
  if (large.length === 0 || flags.data === 'copy') return
  const list = large.map(({ source, local }) => `${source.displayPath} (${humanSize(local!.diskBytes, 3)})`).join(', ')
  const remedy = 'use --data copy to copy it to the cluster, or --data empty to start without it'
  if (!process.stdin.isTTY) throw new Exit(1, `the project has local data in ${list}: ${remedy}`)
  progress.close()
  context.cli.err(`Copy ${list} to the cluster? [y/N] `)
  if (!/^y(es)?$/i.test((await unlessAborted(readLine(), signal)).trim()))
    throw new Exit(1, `nothing was deployed: ${remedy}`)
}
