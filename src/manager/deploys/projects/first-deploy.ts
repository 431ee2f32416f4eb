// The refusals that keep a new stack from starting without data that a host may have. Pure.
import type { ComposeHost } from '../../../common/api/compose-host.js'
import { ShoalError } from '../../../common/index.js'
import { findVolume, VolumeIndex } from '../../volume-model/index.js'
import { type PlanContext, refusal } from './contract.js'

/** Checks a deploy of a stack without services for data that no takeover reaches. @throws conflict */
export function checkOtherData(context: PlanContext, isTakeover: boolean): void {
  const { view, stack, checkout, record, facts, warnings } = context
  if (context.isDeployed || checkout.Data === 'empty') return
  const index = new VolumeIndex(view)
  const unknown = checkout.Volumes.map(({ Name }) => Name).filter(
    (name) => !findVolume(view, name) && index.dataCopies(name).length === 0,
  )
  for (const host of facts.composeHosts) if (host.Dockerd) checkDockerd(context, host, unknown)
  if (isTakeover) return

  if (facts.unreachable.length > 0) {
    const cause = `cannot ask ${facts.unreachable.join(', ')} whether "compose up" has data of ${stack} there`
    if (!record && checkout.Data === '' && unknown.length + checkout.HostPaths.length > 0)
      throw refusal(
        `${cause}: start or upgrade that host, and deploy again. If it has none, use --data copy to start with this machine's files, or --data empty`,
      )
    warnings.push({ Code: 'hosts_unreachable', Message: cause })
  }
  const sources = checkout.Sources.flatMap(({ Path, Volume }) => {
    const status = facts.sources.get(Volume)!
    return status instanceof ShoalError ? [] : { Path, contents: status.Contents }
  })
  const stale = sources.find(({ contents }) => record?.staleVersions.includes(contents?.Version?.ID ?? ''))
  if (stale && checkout.Data === '')
    throw refusal(
      `${stale.Path} has the copy of a takeover that was undone, without what the containers have written since: run "shoal compose create" in the project's directory on their host so that the deploy takes that, or use --data copy to go on without it`,
    )
  const other = facts.composeHosts.find(({ NodeID }) => !checkout.IsLocal || NodeID !== checkout.NodeID)
  if (other && sources[0] && checkout.Data === '' && !sources.some(({ contents }) => contents))
    throw refusal(
      `project ${stack} has run on ${other.Hostname}, whose ${sources[0].Path} may differ from this machine's: run "shoal compose create" in its directory there so that the deploy takes its data, or use this machine's with --data copy`,
    )
}

function checkDockerd({ stack, checkout }: PlanContext, host: ComposeHost, unknown: readonly string[]): void {
  const { Containers, IsRunning, Volumes } = host.Dockerd!
  // `shoal migrate` leaves dockerd's files in place.
  const isMigrated = host.Containers.length > 0 || unknown.length === 0
  const hasData =
    unknown.some((name) => Volumes.includes(name)) || (Containers > 0 && unknown.length === checkout.Volumes.length)
  if (!IsRunning && (isMigrated || !hasData)) return
  throw refusal(
    `dockerd on ${host.Hostname} ${IsRunning ? 'runs' : 'has data of'} project ${stack}: stop dockerd and run "shoal migrate" there, and then deploy again. To start without that data, use --data empty`,
  )
}
