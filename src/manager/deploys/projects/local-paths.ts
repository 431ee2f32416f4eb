// Plans what the cluster gets of each local path of a project. Pure.
import { basename } from 'node:path'
import { type DeploymentStep, type Mount, ProjectPath, type ServiceSpec, StepAction } from '#proto'
import type { CheckoutFiles, CheckoutSource, PathPlan, Upload } from '../../../common/api/project-plan.js'
import { ShoalError } from '../../../common/index.js'
import { labelledVersion, NO_VERSION } from '../../../common/rules/source-label.js'
import { SMALL_SOURCE_BYTES, type SourceStatus } from '../../../common/rules/volume-source.js'
import { humanSize } from '../../../common/size.js'
import { servicesOf } from '../stacks/steps.js'
import { absenceOf, gitDeletions, isSender, keepPath, type MissingFiles, type Senders, withSender } from './absence.js'
import { type PlanContext, refusal } from './contract.js'
import { mountsOf, projectRecord } from './record.js'
import { type Decision, decide } from './source-decision.js'
import { conflictWarning, partPlans, planParts, selectParts, unsentFiles } from './source-parts.js'
import type { HostCopy } from './takeover-mounts.js'

/** A path in the plan, in the record, and as an upload. */
export interface PlannedPath {
  readonly plan: PathPlan
  readonly stored: ProjectPath
  readonly upload: Upload | null
}

const lastPath = ({ record }: PlanContext, source: string): ProjectPath | undefined =>
  record?.manifest?.paths.find((path) => path.source === source)

const mountsIn = (specs: readonly (ServiceSpec | null)[]): Mount[] => specs.flatMap(mountsOf)

/** Plans a read-only path. */
export function planFiles(context: PlanContext, local: CheckoutFiles): PlannedPath {
  const { view, stack, checkout } = context
  const { Path, Repository, StoredVersions, SameVersions } = local
  const last = lastPath(context, Repository)
  const mounted = mountsIn(servicesOf(view, stack).map(({ spec }) => spec)).filter(({ source }) =>
    StoredVersions.includes(source),
  )
  // A service that an earlier deploy has left out may have an older version.
  const mount = mounted.find(({ source }) => source === last?.version) ?? mounted[0]
  const deployed = mount?.source ?? StoredVersions.find((version) => version === last?.version) ?? ''
  const same = SameVersions.find((version) => version === deployed) ?? SameVersions[0] ?? ''
  // The record of an earlier version has no sizes.
  const sent = last?.version === deployed && last.digest ? last : ProjectPath.create({ fileCount: 1 })
  const missing = { isOwn: isSender(checkout, Path, sent), ...gitDeletions(checkout, Path, sent) }
  const absence =
    deployed && deployed !== same && !checkout.AllowMissing.includes(Path) && absenceOf(local, { ...sent, ...missing })
  const common = { Path, Kind: 'files', Source: Repository } as const
  const stored = { path: Path, kind: 'files', source: Repository }
  if (absence) {
    keepPath(context, local, absence)
    const fileName = mount ? (mount.imageSubpath.split('/')[1] ?? '') : last!.fileName
    const Message = `${absence.replace(/^is /, '')}, so the deployed version stays`
    return {
      plan: { ...common, Action: 'keep', Version: deployed, FileName: fileName, Message },
      stored: ProjectPath.create({ ...sent, ...stored, version: deployed, fileName }),
      upload: null,
    }
  }
  const { FileName, SizeBytes, FileCount, Exists } = local
  const state = same ? 'in the cluster already' : `${humanSize(SizeBytes, 3)} to send`
  const Message = Exists ? state : 'missing here, so an empty directory'
  const contents = { fileName: FileName, sizeBytes: SizeBytes, fileCount: FileCount, digest: same.split(':').at(-1)! }
  const senders = withSender(checkout, Path, last?.version === same ? last : undefined)
  return {
    plan: { ...common, Action: same ? 'keep' : 'copy', Version: same, FileName, Message },
    stored: ProjectPath.create({ ...stored, ...contents, ...senders, version: same }),
    upload: same ? null : { Path, SizeBytes, NeedsConfirmation: false },
  }
}

interface SourceRequest {
  readonly local: CheckoutSource
  /** The mount that a takeover copies in place of the local path. */
  readonly from: HostCopy | undefined
  readonly steps: readonly DeploymentStep[]
}

/** Plans a writable path. @throws conflict if it cannot be read, or its volume is needed and unavailable */
export function planSource(context: PlanContext, request: SourceRequest): PlannedPath {
  const { Path, Volume, SizeBytes, FileCount, DiskBytes, IsSent } = request.local
  const status = context.facts.sources.get(Volume)!
  const planned =
    status instanceof ShoalError ? withoutHome(context, request, status) : withHome(context, request, status)
  // The specifications were made from an earlier plan.
  const labelled = mountsIn(context.request.services.map(({ spec }) => spec)).find(({ source }) => source === Volume)
  const version = (labelled && labelledVersion(labelled.volumeLabels)) ?? planned.Version
  if (planned.Action === 'take_over' && (IsSent || version !== planned.Version))
    throw refusal(`a container has written to ${request.from!.description} meanwhile: deploy again`)
  const { Action, FileName: fileName } = planned
  const sentBytes = status instanceof ShoalError ? 0 : (status.Contents?.Version?.SizeBytes ?? 0)
  const NeedsConfirmation =
    (Action === 'copy' || Action === 'update') && DiskBytes > SMALL_SOURCE_BYTES && sentBytes <= SMALL_SOURCE_BYTES
  const sent = new Set(planned.Parts?.map(({ Name }) => Name))
  const partBytes = request.local.Parts.reduce((sum, p) => sum + (sent.has(p.Name) ? p.SizeBytes : 0), 0)
  const uploadBytes = Action === 'parts' ? partBytes : DiskBytes
  const contents = { sizeBytes: SizeBytes, fileCount: FileCount, digest: localDigest(request.local) }
  const senders = sendersAfter(context, request.local, { version, status })
  return {
    plan: { Path, Kind: 'volume', Source: Volume, ...planned },
    stored: ProjectPath.create({
      path: Path,
      kind: 'volume',
      source: Volume,
      version,
      fileName,
      ...contents,
      ...senders,
    }),
    upload: Action === 'keep' || Action === 'take_over' ? null : { Path, SizeBytes: uploadBytes, NeedsConfirmation },
  }
}

/**
 * Returns the senders of a writable path after the deploy. A checkout that lacks some of the volume's files does not
 * become one.
 */
function sendersAfter(
  context: PlanContext,
  local: CheckoutSource,
  { version, status }: { readonly version: string; readonly status: SourceStatus | ShoalError },
): Senders {
  const { checkout } = context
  const { Path, Volume, Exists, MissingFile, Parts } = local
  const last = lastPath(context, Volume) ?? ProjectPath.create()
  const origins = last.origins.filter((origin) => version === last.version || origin === checkout.Origin)
  if (status instanceof ShoalError) return { origins, isFullyTracked: last.isFullyTracked }
  const hasAll = Exists && MissingFile === '' && !Parts.some(({ IsRemoved }) => IsRemoved)
  const wasTracked = Boolean(installedPath(context, local, status)?.isFullyTracked)
  const isTracked = checkout.FullyTrackedPaths?.includes(Path) ?? false
  const isNew = version === local.NewVersion
  const decision = decide(local, status.Contents, { ...checkout, ...missingFilesOf(context, local, status) })
  const isSentWhole = isNew && decision.action !== 'keep' && local.Followed.length === 0
  const isUnchanged = decision.action === 'keep' && decision.reason === 'unchanged'
  const coversSent = isSentWhole || isUnchanged || (hasAll && local.HasFileList)
  return {
    origins: hasAll ? withSender(checkout, Path, { origins, isFullyTracked: false }).origins : origins,
    isFullyTracked: isTracked ? wasTracked || coversSent : wasTracked && !isNew,
  }
}

type SourcePlan = Pick<
  PathPlan,
  'Action' | 'Version' | 'FileName' | 'Message' | 'Parts' | 'UnsentFiles' | 'LocalOnlyChanges'
>

const localDigest = ({ Digest, Fingerprint, Permissions, SizeBytes }: CheckoutSource): string =>
  `${(SizeBytes <= SMALL_SOURCE_BYTES && Digest) || Fingerprint} ${Permissions}`

/**
 * Plans a writable path whose home is unavailable. A path that has not changed since the last deploy is kept, so that
 * it does not delay the other services. @throws `error` for any other path
 */
function withoutHome(context: PlanContext, { local, steps }: SourceRequest, error: ShoalError): SourcePlan {
  const last = lastPath(context, local.Volume)
  const changed = steps.filter(({ action }) => action !== StepAction.STEP_KEEP).map(({ spec }) => spec)
  const isNeeded =
    local.Replaces ||
    local.Parts.some(({ Reason }) => Reason === 'replace') ||
    mountsIn(changed).some(({ source }) => source === local.Volume)
  const isUnchanged = !local.Exists || local.Error !== '' || last?.digest === localDigest(local)
  if (!context.isDeployed || !last || isNeeded || !isUnchanged) throw error
  context.warnings.push({ Code: 'volume_unavailable', Message: error.message })
  return { Action: 'keep', Version: last.version, FileName: last.fileName, Message: "keep the cluster's data" }
}

function withHome(context: PlanContext, { local, from }: SourceRequest, status: SourceStatus): SourcePlan {
  const { Contents: contents, Hostname } = status
  const { Path, NewVersion, FileName } = local
  const hasFiles = (contents?.State ?? 'empty') !== 'empty'
  const former = hasFiles ? ", and keep the cluster's files as a retired copy" : ''
  if (from && local.Parts.some(({ Reason }) => Reason === 'replace'))
    throw refusal(`the takeover copies all of ${from.description}: deploy first, and then replace a part of ${Path}`)
  if (from)
    return {
      Action: 'take_over',
      Version: NewVersion,
      FileName: from.fileName,
      Message: `copy ${from.description}${former}`,
    }
  if (local.IsSent) return { Action: 'keep', Version: NewVersion, FileName, Message: 'sent' }
  // A database's directory often belongs to the container's user.
  if (local.Error && (local.Replaces || contents?.State !== 'data')) throw refusal(local.Error)
  const missing = missingFilesOf(context, local, status)
  const decision: Decision = local.Error
    ? { action: 'keep', reason: 'data' }
    : decide(local, contents, { ...context.checkout, ...missing })
  // The local path cannot tell whether it is a file, if it is missing.
  const storedName = contents?.Version?.FileName ?? (contents?.OnlyFile === basename(Path) ? contents.OnlyFile : '')
  const isData = contents?.State === 'data'
  const parts = hasFiles && storedName === FileName ? selectParts(context, local, { decision, missing, isData }) : []
  const sentNames = new Set(parts.map(({ Name }) => Name))
  const rest = { ...local, Parts: local.Parts.filter(({ Name }) => !sentNames.has(Name)) }
  if (decision.action === 'keep') noteKeptPath(context, rest, { ...decision, isData, hasParts: parts.length > 0 })
  // Without the list of the sent files, only the project's record shows that the checkout is unchanged.
  const isAsDeployed = !local.HasFileList && lastPath(context, local.Volume)?.digest === localDigest(local)
  const mayOmitChanges = decision.action === 'keep' && decision.conflict && !isAsDeployed
  const unsent = mayOmitChanges ? unsentFiles(context, rest, missing) : {}
  if (parts.length > 0) {
    const Message = planParts(context, { local, parts, status })
    return {
      Action: 'parts',
      Version: NewVersion,
      FileName,
      Message,
      Parts: partPlans(context, local, parts),
      ...unsent,
    }
  }
  if (decision.action !== 'keep') {
    const size = humanSize(local.DiskBytes, 3)
    const replacedBytes = context.facts.parts.get(local.Volume)?.get('')?.SizeBytes
    const replaced = former && replacedBytes !== undefined ? ` (${humanSize(replacedBytes, 3)})` : ''
    if (isData && local.Replaces)
      context.removals.push({
        ID: `data/${local.Volume}/all`,
        Kind: 'data',
        IsRequested: true,
        Message: `all data of ${Path} on ${Hostname}${replaced}, of which a retired copy is kept`,
      })
    const start = decision.action === 'empty' ? 'starts empty' : `copy ${size}`
    const Message =
      decision.action === 'update'
        ? `changed: ${start}, and restart the tasks that mount it`
        : start + former + replaced
    return { Action: decision.action, Version: NewVersion, FileName, Message }
  }
  const isUnchanged = decision.reason === 'unchanged'
  const kept = hasFiles ? `keep the data on ${Hostname}` : 'starts empty, since the path does not exist'
  return {
    Action: 'keep',
    // Another label would restart the tasks.
    Version: (isUnchanged ? '' : status.WantedVersion) || contents?.Version?.ID || NO_VERSION,
    FileName: storedName,
    Message: isUnchanged ? 'unchanged' : kept,
    ...unsent,
  }
}

const missingFilesOf = (context: PlanContext, local: CheckoutSource, status: SourceStatus): MissingFiles => ({
  isOwn: isSourceSender(context, local, status),
  ...gitDeletions(context.checkout, local.Path, installedPath(context, local, status)),
})

/** Returns the record of the version that a writable path's volume has. A sealed copy begins with that of its source. */
function installedPath(
  context: PlanContext,
  { Path, Volume }: CheckoutSource,
  { Contents, WantedVersion }: SourceStatus,
): ProjectPath | undefined {
  const { view, request, record } = context
  const source = request.project?.copy?.source || record?.copy?.source
  const copied = source ? projectRecord(view, source)?.manifest?.paths.find(({ path }) => path === Path) : undefined
  return [lastPath(context, Volume), copied].find(
    (path) => path && [Contents?.Version?.ID, WantedVersion].includes(path.version),
  )
}

/** Whether this checkout has had what was sent of a writable path. Without origins in the record, the volume tells. */
function isSourceSender(context: PlanContext, local: CheckoutSource, { Contents }: SourceStatus): boolean {
  const { checkout } = context
  const last = lastPath(context, local.Volume)
  if (last?.origins.length) return isSender(checkout, local.Path, last)
  // The checkout that has sent a followed path last need not have the others.
  const isLast = local.Followed.length === 0 && local.Origin !== '' && local.Origin === Contents?.Version?.Origin
  return (
    isLast &&
    isSender(checkout, local.Path, { origins: checkout.Origin ? [checkout.Origin] : [], isFullyTracked: false })
  )
}

/** Says why local changes of a path are not sent. */
function noteKeptPath(
  context: PlanContext,
  local: CheckoutSource,
  { absence, conflict, isData, hasParts }: { absence?: string; conflict?: string; isData: boolean; hasParts: boolean },
): void {
  const { Path } = local
  if (absence && !hasParts && !context.kept.some(({ Name }) => Name === Path)) keepPath(context, local, absence)
  if (!conflict || (hasParts && isData && !local.HasFileList)) return
  // Without data, the volume has only what other checkouts have sent.
  const Message = isData
    ? conflictWarning(context, local)
    : `${Path} ${conflict}, so the cluster keeps its own. To send the local one: shoal deploy --replace ${Path}`
  if (Message) context.warnings.push({ Code: 'path_conflict', Message })
}
