// Plans the import of absolute paths into the project's group (docs/reference/projects.md, "Importing a path"). Pure.
import { basename } from 'node:path'
import { type Caller, type DeploymentStep, type Node, PlannedImport, ProjectPath, type ServiceSpec } from '#proto'
import type { ComposeHost } from '../../../common/api/compose-host.js'
import type { CheckoutImport, ImportPlan } from '../../../common/api/project-plan.js'
import { forbidden, labelledSizeBytes, requireSizeForData, ShoalError } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { isWithin } from '../../../common/rules/mount-paths.js'
import { HOST_PATH_LABEL } from '../../../common/rules/project-labels.js'
import { shellWord } from '../../../common/shell-word.js'
import { humanSize } from '../../../common/size.js'
import { hostnameOf, runsOnce } from '../../objects/index.js'
import { checkCopyQuota } from '../../quotas/copy-check.js'
import { isRestricted } from '../../stack-policy/index.js'
import { checkHostPath } from '../../stack-policy/mounts.js'
import { StackScope } from '../../stack-policy/scope.js'
import { authorizeUsers, requireOwnVolume } from '../../stack-policy/volumes.js'
import type { ReadView } from '../../store/index.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { type PlanContext, refusal } from './contract.js'
import { copiesData, copyOf } from './copy-record.js'
import { eligibleNodes, previousNode } from './host-paths.js'
import { dataGroupName } from './pending-protection.js'
import { hostPathsOf, mountsOf } from './record.js'
import { specsWith } from './removals.js'
import type { PlannedTakeover } from './takeover-plan.js'

/** An imported path in the plan and in the record. `copy` is null if the deployment copies nothing. */
export interface PlannedHostPath {
  readonly plan: ImportPlan
  readonly stored: ProjectPath
  readonly copy: PlannedImport | null
}

const binds = (spec: ServiceSpec, path: string): boolean => hostPathsOf(spec).some((other) => isWithin(other, path))

/**
 * Returns whether the stack's services now mount an imported path as a volume or from the host. A rollback leaves jobs
 * that run once as they are, so other services decide.
 */
export function mountedForm(view: ReadView, stack: string, { Path, Volume }: CheckoutImport): 'volume' | 'host' | null {
  const mounts = (spec: ServiceSpec): boolean => mountsOf(spec).some(({ source }) => source === Volume)
  const users = servicesOf(view, stack).flatMap(({ spec }) => (mounts(spec!) || binds(spec!, Path) ? spec! : []))
  const deciding = users.every(runsOnce) ? users : users.filter((spec) => !runsOnce(spec))
  return deciding.some(mounts) ? 'volume' : deciding.length > 0 ? 'host' : null
}

/** Checks that a deploy ends an import for all services or for none. @throws conflict */
export function checkEndedImports(view: ReadView, stack: string, steps: readonly DeploymentStep[]): void {
  const specs = specsWith(view, stack, steps, 'spec')
  for (const { volumeLabels, source } of specs.filter((spec) => !runsOnce(spec)).flatMap(mountsOf)) {
    const path = volumeLabels[HOST_PATH_LABEL]?.replace(/\/$/, '')
    if (!path || !steps.some(({ spec }) => spec && binds(spec, path))) continue
    const left = specs.filter((spec) => !runsOnce(spec) && mountsOf(spec).some((mount) => mount.source === source))
    throw refusal(
      `${listOf(left.map(nameOf))} would still have ${path} as volume ${source}, and the others the host's path: deploy all services that mount it, with their --profile, or add --prune`,
    )
  }
}

/** Returns the node whose path is imported. @throws conflict if it has left */
export function importNode(
  context: Pick<PlanContext, 'view' | 'stack' | 'record' | 'checkout'>,
  { Path, Volume }: CheckoutImport,
  composeHosts: readonly ComposeHost[],
): Node {
  const { view, stack, checkout } = context
  const previous = previousNode(context, [Path])
  if (previous?.node) return previous.node
  if (previous) throw refusal(`${Path} is on ${previous.name}, which has left the swarm: let it join again`)
  const users = checkout.Services.filter(({ Mounts }) => Mounts.some(({ Source }) => Source === Volume))
  const eligible = eligibleNodes(view, stack, [...new Set(users.flatMap(({ Constraints }) => Constraints))])
  const preferred = [composeHosts.find(({ Containers }) => Containers.length > 0)?.NodeID, checkout.NodeID]
  const node = preferred.flatMap((id) => eligible.find((other) => other.id === id) ?? [])[0] ?? eligible[0]
  if (node) return node
  throw refusal(`no node meets the constraints of the services that mount ${Path}: change them`)
}

/** Checks that the user may read the host's path and fill the volume. @throws forbidden */
export function authorizeImport(
  view: ReadView,
  caller: Caller | null,
  { stack, path, volume }: Readonly<Record<'stack' | 'path' | 'volume', string>>,
): void {
  if (!isRestricted(caller)) return
  requireOwnVolume(view, caller, volume)
  authorizeUsers(view, caller, { name: volume, verb: 'fill' })
  if (checkHostPath(path, { isReadOnly: true, what: 'the import of' }, new StackScope(view, stack)).length > 0)
    throw forbidden(
      'notGranted',
      `the import of ${path} is not granted: ask an admin to run "shoal stack allow ${stack} --bind ${shellWord(path)}"`,
    )
}

/**
 * Plans whether a host's path is copied into its volume. @throws conflict if the path's contents are needed, and cannot
 * be copied
 */
export function planImport(
  context: PlanContext,
  wanted: CheckoutImport,
  more: { steps: readonly DeploymentStep[]; takeover: PlannedTakeover; newVersion: () => string },
): PlannedHostPath {
  const { view, stack, record, facts, checkout, request } = context
  const { Path, Volume } = wanted
  const planned = (FileName: string, Message: string, copy: PlannedImport | null = null): PlannedHostPath => ({
    plan: { Path, Volume, FileName, NodeID: copy?.nodeId ?? '', Message },
    stored: ProjectPath.create({ path: Path, kind: 'volume', source: Volume, fileName: FileName }),
    copy,
  })
  const specs = servicesOf(view, stack).map(({ spec }) => spec!)
  const form = mountedForm(view, stack, wanted)
  if (form === 'volume') {
    const { volumeLabels } = specs.flatMap(mountsOf).find(({ source }) => source === Volume)!
    return planned(volumeLabels[HOST_PATH_LABEL] === Path ? basename(Path) : '', "keep the volume's data")
  }
  const takenOver = more.takeover.copies.find(({ volume }) => volume === Volume)
  if (takenOver) return planned(takenOver.fileName, `copy ${takenOver.description}`)

  const status = facts.sources.get(Volume)!
  if (status instanceof ShoalError) throw status
  const hasData = (status.Contents?.State ?? 'empty') !== 'empty'
  // A copy gets only its source's data, and nothing of a host.
  if (!hasData && (copiesData(request) || copyOf(view, stack))) return planned('', 'starts empty')
  const wasOnHost = record?.manifest?.paths.some(({ kind, path }) => kind === 'host' && isWithin(path, Path))
  if (hasData && form === null && !wasOnHost) {
    const { Version, OnlyFile } = status.Contents!
    return planned(
      Version?.FileName ?? (OnlyFile === basename(Path) ? OnlyFile : ''),
      `keep the data on ${status.Hostname}`,
    )
  }
  const found = facts.hostPaths.get(Path)!
  if (found instanceof ShoalError) throw found
  const { node, Kind, SizeBytes } = found
  const hostname = hostnameOf(node)
  if (Kind === 'missing') {
    if (form === 'host' || wasOnHost)
      throw refusal(`${hostname} no longer has ${Path}: restore it there, or create an empty directory`)
    return planned('', `starts empty, since ${hostname} does not have the path`)
  }
  if (Kind === 'other') throw refusal(`${Path} on ${hostname} is a socket, a FIFO or a device: do not import it`)
  const left = more.steps.length > 0 ? specsWith(view, stack, more.steps, 'spec').filter((s) => binds(s, Path)) : []
  if (left.length > 0)
    throw refusal(
      `${listOf(left.map(nameOf))} would still mount ${Path} on ${hostname}: deploy all services that mount it, with their --profile, or add --prune`,
    )
  requireSizeForData(dataGroupName(stack), {
    sizeBytes: labelledSizeBytes(checkout.VolumeLabels) ?? 0,
    dataBytes: SizeBytes,
  })
  if (hasData) checkCopyQuota(view, request.caller, Volume, 'replacement')
  const services = specs.filter((spec) => binds(spec, Path)).map(nameOf)
  const fileName = Kind === 'file' ? basename(Path) : ''
  const stop = services.length > 0 ? `stop ${listOf(services)}, and ` : ''
  const former = hasData ? ", and keep the volume's earlier files as a retired copy" : ''
  return planned(
    fileName,
    `${stop}copy ${humanSize(SizeBytes, 3)} from ${hostname}, whose own files stay as they are${former}`,
    PlannedImport.create({
      ...{ path: Path, volume: Volume, nodeId: node.id, hostname },
      ...{ fileName, services, version: more.newVersion() },
    }),
  )
}
