// Plans the takeover of a project from `compose up`, and the rule "data is replaced only by a flag that names it"
// (docs/reference/projects.md, "Takeover"). Pure.

import { Takeover, TakeoverCopy, type TakeoverHost, TakeoverState } from '#proto'
import {
  COMPOSE_LABELS,
  type ComposeContainer,
  type ComposeHost,
  type ComposeMount,
} from '../../../common/api/compose-host.js'
import type { TakeoverPlan } from '../../../common/api/project-plan.js'
import { ShoalError } from '../../../common/index.js'
import { isGeneratedHostname } from '../../../common/rules/generated-hostname.js'
import { isGroup } from '../../../common/rules/volume-kind.js'
import type { SourceStatus, VersionInfo } from '../../../common/rules/volume-source.js'
import { humanSize } from '../../../common/size.js'
import { isRestricted } from '../../stack-policy/index.js'
import { findVolume } from '../../volume-model/index.js'
import { type PlanContext, refusal } from './contract.js'
import { type HostCopy, matchMounts } from './takeover-mounts.js'

/** What a deploy does about the containers and networks of `compose up`. */
export interface PlannedTakeover {
  /** The node whose containers are replaced; null if there are none. */
  readonly host: ComposeHost | null
  readonly copies: readonly HostCopy[]
  readonly plan: TakeoverPlan | null
  /** For the record; null if there is nothing to do. */
  readonly stored: Takeover | null
}

const NONE: PlannedTakeover = { host: null, copies: [], plan: null, stored: null }

/** @throws conflict if it cannot be done without a loss */
export function planTakeover(context: PlanContext, newVersion: () => string): PlannedTakeover {
  const { view, stack, checkout, request, facts, warnings } = context
  if (context.isDeployed) return planCleanup(context)
  const found = facts.composeHosts.filter(({ Containers }) => Containers.length > 0)
  if (found.length > 1)
    throw refusal(
      `project ${stack} has containers on ${found.map(({ Hostname }) => Hostname).join(' and ')}: run "shoal compose -p ${stack} ${downCommand(context, found)}" on each host whose data you do not want`,
    )
  const [host] = found
  const affected = [...found, ...facts.composeHosts.filter((other) => other !== host && other.Networks.length > 0)]
  for (const other of affected) checkHost(context, other)
  const stored = Takeover.create({ deploymentId: request.id, hosts: affected.map(storedHost) })
  if (!host) return affected.length > 0 ? { ...NONE, stored } : NONE

  const matched = matchMounts(checkout, host)
  for (const Message of matched.warnings) warnings.push({ Code: 'takeover_mount_left', Message })
  const copies = matched.copies.filter((copy) => isCopied(context, host, copy))
  const elsewhere = checkout.Volumes.filter(
    ({ Name }) => ![host.NodeID, ''].includes(findVolume(view, Name)?.home ?? ''),
  )
  for (const { Name } of elsewhere) checkOtherHome(context, host, { name: Name, copies })
  const isReplaced = ({ volume }: HostCopy): boolean => checkout.Sources.some((s) => s.Volume === volume && s.Replaces)
  return {
    host,
    copies,
    plan: {
      Hostname: host.Hostname,
      HomeNodeID: elsewhere.some(({ Group }) => Group) ? '' : host.NodeID,
      Containers: host.Containers.map(({ Name }) => Name).sort(),
      ContainerHostnames: generatedHostnames(host),
      Copies: copies.map(({ volume, description }) => ({ Volume: volume, From: description })),
    },
    stored: {
      ...stored,
      copies: matched.copies
        .filter((copy) => !isReplaced(copy))
        .map((copy) => storedCopy(context, copy, copies.includes(copy) ? newVersion : null)),
    },
  }
}

/** Beside a stack, only the stopped containers of an earlier takeover are removed. They have no networks. */
function planCleanup(context: PlanContext): PlannedTakeover {
  const { stack, request, facts, warnings } = context
  const found = facts.composeHosts.filter(({ Containers }) => Containers.length > 0)
  const left = found.filter(({ Networks, Containers }) => Networks.length === 0 && !Containers.some((c) => c.IsRunning))
  for (const host of found.filter((other) => !left.includes(other)))
    warnings.push({
      Code: 'compose_containers',
      Message: `${host.Hostname} also has containers of "compose up" for ${stack}, and the stack does not get their directories: remove them with "shoal compose ${downCommand(context, [host])}"`,
    })
  if (left.length === 0 || isRestricted(request.caller)) return NONE
  const state = TakeoverState.TAKEOVER_REMOVING
  return { ...NONE, stored: Takeover.create({ deploymentId: request.id, state, hosts: left.map(storedHost) }) }
}

/** The subcommand of `compose` that removes all containers of these hosts. A plain `down` leaves those of `run` and of other files. */
function downCommand({ checkout }: PlanContext, hosts: readonly ComposeHost[]): string {
  const isOrphan = ({ Labels }: ComposeContainer): boolean =>
    Labels[COMPOSE_LABELS.isOneOff] === 'True' ||
    !checkout.Services.some(({ Name }) => Name === Labels[COMPOSE_LABELS.service])
  return hosts.some(({ Containers }) => Containers.some(isOrphan)) ? 'down --remove-orphans' : 'down'
}

function checkHost(context: PlanContext, host: ComposeHost): void {
  const { stack, checkout, request } = context
  const refuse = (why: string): Error =>
    refusal(`cannot take over project ${stack} from "compose up" on ${host.Hostname}: ${why}`)
  if (isRestricted(request.caller)) throw refuse('only an admin may. Ask one to run the first deploy')
  for (const { Name, OtherContainers } of host.Networks)
    if (OtherContainers[0])
      throw refuse(
        `container ${OtherContainers[0]} also uses its network. Run "shoal network disconnect ${Name} ${OtherContainers[0]}" there`,
      )
  if (host.Containers.length > 0 && checkout.Data === 'empty')
    throw refuse(
      `a takeover keeps the data. Leave out --data empty, or run "shoal compose ${downCommand(context, [host])} --volumes" there`,
    )
  for (const { Name, Labels } of host.Containers.filter(({ IsRunning }) => IsRunning)) {
    if (Labels[COMPOSE_LABELS.isOneOff] === 'True')
      throw refuse(`${Name} of "compose run" is running. Wait for it, or stop it`)
    if (!checkout.Services.some((service) => service.Name === Labels[COMPOSE_LABELS.service]))
      throw refuse(`${Name} is running, but its service is not in this deploy. Add its --profile or -f, or stop it`)
  }
}

function statusOf({ facts }: PlanContext, volume: string): SourceStatus {
  const status = facts.sources.get(volume)!
  if (status instanceof ShoalError) throw status
  return status
}

/** Whether the volume has data of its own: neither files of the project, nor only the copy of a takeover that was undone. */
function hasData(context: PlanContext, volume: string): boolean {
  const { Contents } = statusOf(context, volume)
  return Contents?.State === 'data' && !context.record?.staleVersions.includes(Contents.Version?.ID ?? '')
}

/** Whether a container's mount becomes the volume's contents. @throws conflict if both have data, and no flag decides */
function isCopied(context: PlanContext, host: ComposeHost, { volume, mount, description }: HostCopy): boolean {
  const { stack, checkout } = context
  const source = checkout.Sources.find(({ Volume }) => Volume === volume)
  if (source?.Replaces) return false
  if (checkout.TakeOver.includes(volume)) return true
  const { Contents, Hostname } = statusOf(context, volume)
  // The engine creates a missing path as an empty directory. That is copied only for its owner and mode.
  if (mount.IsEmpty)
    return (Contents?.State ?? 'empty') === 'empty' && !source?.FileName && !source?.SizeBytes && !source?.IsSent
  if (!hasData(context, volume)) return true
  const name = source?.Path ?? volume
  throw refusal(
    [
      `${name} has data both in the cluster and in the containers of "compose up" on ${host.Hostname}:`,
      `  the cluster: volume ${volume} on ${Hostname}, which an earlier stack has written to`,
      `  the containers: ${description}${contentsText(mount)}`,
      `To keep the cluster's data, run "shoal compose -p ${stack} ${downCommand(context, [host])}" on ${host.Hostname}, and deploy again. To replace it with that of the containers, add --take-over ${name}`,
    ].join('\n'),
  )
}

const contentsText = ({ SizeBytes }: ComposeMount): string =>
  SizeBytes === undefined ? '' : `, with at least ${humanSize(SizeBytes, 3)}`

/** Checks a volume whose home is another node than that of the containers. */
function checkOtherHome(
  context: PlanContext,
  host: ComposeHost,
  { name, copies }: { readonly name: string; readonly copies: readonly HostCopy[] },
): void {
  const { view, stack } = context
  const { homeHostname } = findVolume(view, name)!
  const mount = host.Containers.flatMap(({ Mounts }) => Mounts).find(({ Volume }) => Volume === name)
  if (mount?.IsWritable && !mount.IsEmpty)
    throw refusal(
      `volume ${name} of an earlier stack is on ${homeHostname}, and the containers of "compose up" on ${host.Hostname} have another one${contentsText(mount)}. To keep the stack's, run "shoal compose -p ${stack} ${downCommand(context, [host])}" on ${host.Hostname}, and deploy again. To use theirs, first run \`shoal volume adopt ${name} ${host.Hostname}\``,
    )
  if (copies.length > 0 && isGroup(findVolume(view, name)))
    throw refusal(
      `the containers are on ${host.Hostname}, but volume ${name} of an earlier stack is on ${homeHostname}: run "shoal volume move ${name} ${host.Hostname}" first`,
    )
}

function storedCopy(context: PlanContext, copy: HostCopy, newVersion: (() => string) | null): TakeoverCopy {
  const { volume, containerId, description, mount } = copy
  const base = TakeoverCopy.create({ volume, containerId, description, destination: mount.Destination })
  if (!newVersion) return base
  const source = context.checkout.Sources.find(({ Volume }) => Volume === volume)
  // The host's files follow the local path only if they have its digest.
  const info: Partial<VersionInfo> = {
    FileName: copy.fileName,
    Replaces: hasData(context, volume),
    ...(source && {
      Digest: source.Digest,
      Origin: source.Origin,
      LocalFingerprint: source.Fingerprint,
      Permissions: source.Permissions,
    }),
  }
  return { ...base, version: source?.NewVersion ?? newVersion(), info: JSON.stringify(info) }
}

const storedHost = ({ NodeID, Hostname, Containers, Networks }: ComposeHost): TakeoverHost => ({
  nodeId: NodeID,
  hostname: Hostname,
  containers: startOrder(Containers).flatMap((group, order) =>
    group.map(({ ID, Name, IsRunning }) => ({ id: ID, name: Name, wasRunning: IsRunning, startOrder: order })),
  ),
  networks: Networks.map(({ Definition }) => JSON.stringify(Definition)),
})

/** By service: the generated host name of its container, if it has exactly one. */
function generatedHostnames({ Containers }: ComposeHost): Record<string, string> {
  const containers = Containers.filter(({ Labels }) => Labels[COMPOSE_LABELS.isOneOff] !== 'True')
  const entries = containers.flatMap(({ ID, Hostname, Labels }) => {
    const service = Labels[COMPOSE_LABELS.service] ?? ''
    const hostname = Hostname || ID.slice(0, 12)
    const isOnly = containers.filter((other) => other.Labels[COMPOSE_LABELS.service] === service).length === 1
    return isOnly && isGeneratedHostname(hostname) ? [[service, hostname]] : []
  })
  return Object.fromEntries(entries)
}

/** Groups containers so that each group depends only on earlier ones. */
export function startOrder(containers: readonly ComposeContainer[]): ComposeContainer[][] {
  if (containers.length === 0) return []
  const services = new Set(containers.map(({ Labels }) => Labels[COMPOSE_LABELS.service]))
  const waits = ({ Labels }: ComposeContainer): boolean =>
    (Labels[COMPOSE_LABELS.dependencies] ?? '').split(',').some((dependency) => services.has(dependency.split(':')[0]))
  const first = containers.filter((container) => !waits(container))
  return first.length === 0 ? [[...containers]] : [first, ...startOrder(containers.filter(waits))]
}
