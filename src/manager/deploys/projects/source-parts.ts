// Plans which files and subdirectories of a writable path a deploy replaces (docs/reference/projects.md, "Settings beside data"). Pure.

import type { CheckoutPart, CheckoutSource, PartPlan, PathPlan } from '../../../common/api/project-plan.js'
import { ShoalError } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { isWithin } from '../../../common/rules/mount-paths.js'
import {
  hasBytes,
  hasOtherBytes,
  hasSameBytes,
  type PartState,
  parentsOf,
  walOf,
} from '../../../common/rules/source-files.js'
import type { SourceStatus } from '../../../common/rules/volume-source.js'
import { shellWord } from '../../../common/shell-word.js'
import { humanSize } from '../../../common/size.js'
import { absenceOf, keepPath, type MissingFiles } from './absence.js'
import { type PlanContext, refusal } from './contract.js'
import type { Decision } from './source-decision.js'

/** How many files a message names. */
const NAMES_MAX = 5
const MISSING: PartState = { Type: 'missing', Digest: '', SizeBytes: 0 }

const pathOf = ({ Path, FileName }: CheckoutSource, name: string): string =>
  FileName || name === '' ? Path : `${Path}/${name}`

const stateOf = ({ facts }: PlanContext, { Volume }: CheckoutSource, name: string): PartState =>
  facts.parts.get(Volume)?.get(name) ?? MISSING

function namesText(local: CheckoutSource, parts: readonly CheckoutPart[]): string {
  const paths = parts.slice(0, NAMES_MAX).map(({ Name }) => pathOf(local, Name))
  return listOf(parts.length > NAMES_MAX ? [...paths, 'others'] : paths)
}

/**
 * Returns the parts that `--replace` names, the changed files of the followed paths that the checkout has, and beside data
 * the changes of tracked files. There are none if the path is sent whole, as one without data is when other files have changed too.
 */
export function selectParts(
  context: PlanContext,
  local: CheckoutSource,
  {
    decision,
    missing,
    isData,
  }: { readonly decision: Decision; readonly missing: MissingFiles; readonly isData: boolean },
): CheckoutPart[] {
  const has = (reason: CheckoutPart['Reason']): boolean => local.Parts.some(({ Reason }) => Reason === reason)
  const isEmptying = has('replace') && context.checkout.Data === 'empty'
  const isWhole =
    decision.action === 'keep'
      ? decision.reason === 'unchanged'
      : decision.action !== 'update' || has('changed') || !local.HasFileList
  if (local.Replaces || (isWhole && !isEmptying)) return []
  const absent = local.Followed.filter((followed) => {
    const sent = {
      sizeBytes: followed.SentBytes,
      fileCount: followed.SentCount,
      isOwn: missing.isOwn || Boolean(missing.isTracked),
      // Beside data, a followed path that is missing as a whole may have become a container's.
      isTracked: Boolean(missing.isTracked) && !isData,
    }
    const absence = !context.checkout.AllowMissing.includes(followed.Path) && absenceOf(followed, sent)
    if (absence && sent.fileCount > 0 && !context.kept.some(({ Name }) => Name === followed.Path))
      keepPath(context, followed, absence)
    return absence
  })
  const tracked = new Set(isData ? trackedChanges(context, local, missing) : [])
  const keepsMissing = missing.isIncomplete && !context.checkout.AllowMissing.includes(local.Path)
  const selected = local.Parts.filter((part) => {
    const { Name, Reason, Digest, SentDigest, IsRemoved } = part
    if (Reason !== 'follow') return Reason === 'replace' || tracked.has(part)
    if (IsRemoved && keepsMissing) return false
    if (absent.some((followed) => followed.Name === '' || isWithin(Name, followed.Name))) return false
    return SentDigest !== '' || local.HasFileList || !hasSameBytes(Digest, stateOf(context, local, Name).Digest)
  })
  const names = new Set(selected.map(({ Name }) => Name))
  return selected.filter(({ Name }) => !parentsOf(Name).some((parent) => names.has(parent)))
}

/** Whether a file differs from the one that was sent. The time of a large one counts only in the checkout that has sent it. */
function isEdited(context: PlanContext, local: CheckoutSource, { Name, Digest, SentDigest }: CheckoutPart): boolean {
  const state = stateOf(context, local, Name)
  if (state.ContentDigest && hasSameBytes(state.Digest, SentDigest)) return !hasBytes(state, Digest)
  const status = context.facts.sources.get(local.Volume)
  const isSender = !(status instanceof ShoalError) && status?.Contents?.Version?.Origin === local.Origin
  return isSender ? !hasSameBytes(Digest, SentDigest) : hasOtherBytes(Digest, SentDigest)
}

/** Whether the volume has a file as it was sent, or lacks one that was never sent. */
function isAsSent(context: PlanContext, local: CheckoutSource, { Name, SentDigest }: CheckoutPart): boolean {
  const { Type, Digest } = stateOf(context, local, Name)
  if (SentDigest === '') return Type === 'missing'
  return hasSameBytes(Digest, SentDigest) && stateOf(context, local, walOf(Name)).SizeBytes === 0
}

/** Whether the volume has what the checkout has at a path. */
function isAsLocal(context: PlanContext, local: CheckoutSource, { Name, Digest, IsRemoved }: CheckoutPart): boolean {
  const state = stateOf(context, local, Name)
  return IsRemoved ? state.Type === 'missing' : Digest !== '' && hasBytes(state, Digest)
}

/**
 * Returns the changes of tracked files that a deploy sends beside data. Files may belong together, as those of a database do. So
 * no change is sent if a container has changed one of the edited files, and no deletion if it has changed one of the deleted.
 */
function trackedChanges(context: PlanContext, local: CheckoutSource, missing: MissingFiles): CheckoutPart[] {
  const isListed = local.ListsTrackedFiles ? !missing.isIncomplete : missing.isTracked && local.HasFileList
  if (!isListed || !context.facts.parts.has(local.Volume)) return []
  // In a directory that also has untracked files, a missing file may be one of those.
  const knowsDeletions = missing.isTracked || missing.isOwn
  const all = local.Parts.filter(
    (part) => part.Reason === 'changed' && (knowsDeletions || !part.IsRemoved) && isEdited(context, local, part),
  )
  const conflicts = all.filter((part) => !isAsSent(context, local, part) && !isAsLocal(context, local, part))
  if (conflicts.some(({ IsRemoved }) => !IsRemoved)) return []
  const sent = conflicts.length > 0 ? all.filter(({ IsRemoved }) => !IsRemoved) : all
  return sent.every((part) => isAsLocal(context, local, part)) ? [] : sent
}

/** Adds a removal for what a container has written to the parts. Returns the plan's message. @throws conflict */
export function planParts(
  context: PlanContext,
  { local, parts, status }: { local: CheckoutSource; parts: readonly CheckoutPart[]; status: SourceStatus },
): string {
  if (!context.facts.parts.has(local.Volume))
    throw refusal(
      `cannot replace only ${namesText(local, parts)}: ${status.Hostname} has not reported its files. Deploy again`,
    )
  const isData = status.Contents?.State === 'data'
  const blocked = parts.find(({ Name }) => stateOf(context, local, Name).Type === 'blocked')
  if (blocked)
    throw refusal(
      `cannot replace ${pathOf(local, blocked.Name)}: in volume ${local.Volume}, one of its parents is a symbolic link or a file. Name that parent with --replace, or the link's target`,
    )
  const emptied = parts.filter((part) => isEmptied(context, part))
  const missing = emptied.find(({ Name }) => stateOf(context, local, Name).Type === 'missing')
  if (missing)
    throw refusal(
      `cannot empty ${pathOf(local, missing.Name)}: volume ${local.Volume} does not have it. See what it has with \`shoal volume files ${local.Volume}\``,
    )
  const written = parts.filter((part) => {
    const { Name, Digest, SentDigest } = part
    const state = stateOf(context, local, Name)
    const { Type, SizeBytes } = state
    if (isData && emptied.includes(part)) return SizeBytes > 0
    if (Type === 'directory') return isData && SizeBytes > 0
    return isData && Type !== 'missing' && !hasBytes(state, Digest) && !hasBytes(state, SentDigest)
  })
  if (written.length > 0) {
    const bytes = written.reduce((sum, { Name }) => sum + stateOf(context, local, Name).SizeBytes, 0)
    context.removals.push({
      ID: `data/${local.Volume}/parts`,
      Kind: 'data',
      IsRequested: true,
      Message: `what a container has written to ${namesText(local, written)} (${humanSize(bytes, 3)}), of which a retired copy is kept. To merge it into yours first: shoal volume cp ${shellWord(`${local.Volume}:/${written[0]!.Name}`)} DIRECTORY`,
    })
  }
  const sent = parts.filter((part) => !isEmptied(context, part))
  const changes = [
    ...(sent.length > 0 ? [`replace only ${namesText(local, sent)}`] : []),
    ...(emptied.length > 0 ? [`empty ${namesText(local, emptied)}`] : []),
  ]
  return `changed: ${changes.join(', ')}, and restart the tasks that mount the path`
}

const isEmptied = ({ checkout }: PlanContext, { Reason }: CheckoutPart): boolean =>
  Reason === 'replace' && checkout.Data === 'empty'

export const partPlans = (context: PlanContext, local: CheckoutSource, parts: readonly CheckoutPart[]): PartPlan[] =>
  parts.map((part) => {
    const { Name, IsRemoved } = part
    const isTracked = part.Reason === 'changed' && isAsSent(context, local, part)
    if (!isEmptied(context, part))
      return { Name, Action: IsRemoved ? 'remove' : 'send', ...(isTracked && { IsTracked: true }) }
    const isFile = ['text', 'other'].includes(stateOf(context, local, Name).Type)
    return { Name, Action: isFile ? 'empty_file' : 'empty_directory' }
  })

/**
 * Returns the files outside the followed paths that the checkout lacks, although they were sent and the cluster has them. A
 * binary file that a container has changed is left out.
 */
const missingFiles = (context: PlanContext, local: CheckoutSource): CheckoutPart[] =>
  local.Parts.filter(
    (part) =>
      part.Reason === 'changed' &&
      part.IsRemoved &&
      (stateOf(context, local, part.Name).Type === 'text' || isAsSent(context, local, part)),
  )

/** Returns the files outside the followed paths that the checkout has added or changed, and that differ from the cluster's. */
const changedFiles = (context: PlanContext, local: CheckoutSource): CheckoutPart[] =>
  local.Parts.filter(
    ({ Name, Reason, Digest }) =>
      Reason === 'changed' && Digest !== '' && !hasBytes(stateOf(context, local, Name), Digest),
  )

/** Returns the local changes that a deploy leaves out. A missing file counts only if it is known to be deleted. */
export function unsentFiles(
  context: PlanContext,
  local: CheckoutSource,
  { isOwn, isTracked, isIncomplete }: MissingFiles,
): Pick<PathPlan, 'UnsentFiles' | 'LocalOnlyChanges'> {
  // A file that git no longer tracks, and that a container has changed, is data.
  const isDeleted = (part: CheckoutPart): boolean =>
    isTracked ? isAsSent(context, local, part) : isOwn && !isIncomplete
  const unsent = [...changedFiles(context, local), ...missingFiles(context, local).filter(isDeleted)]
  const localOnly = unsent.filter(
    (part) => part.SentDigest !== '' && isEdited(context, local, part) && isAsSent(context, local, part),
  )
  return { UnsentFiles: unsent.map(({ Name }) => Name), LocalOnlyChanges: localOnly.map(({ Name }) => Name) }
}

/** Returns the warning about a path that has changed on both sides, or null if the cluster has all local changes. */
export function conflictWarning(context: PlanContext, local: CheckoutSource): string | null {
  if (local.Followed.some(({ Name }) => Name === '')) return null
  const changed = changedFiles(context, local)
  if ((local.HasFileList || local.ListsTrackedFiles) && changed.length === 0) {
    const missing = missingFiles(context, local)
    return missing.length > 0 ? `this checkout lacks ${namesText(local, missing)}, so the cluster keeps its own` : null
  }
  // A database's file must not be proposed.
  const settings = changed.filter(({ Name }) => ['text', 'missing'].includes(stateOf(context, local, Name).Type))
  const paths = local.FileName ? [local.Path] : settings.slice(0, NAMES_MAX).map(({ Name }) => pathOf(local, Name))
  const flags = (flag: string): string =>
    (paths.length > 0 ? paths : [`${local.Path}/FILE`]).map((path) => `${flag} ${shellWord(path)}`).join(' ')
  const names = changed.length > 0 && !local.FileName ? ` Changed here: ${namesText(local, changed)}.` : ''
  return `${local.Path} has changed both here and in the cluster, so the cluster keeps its own.${names} To send settings once, run "shoal deploy ${flags('--replace')}". To send them after each change, run "shoal protect ${flags('--follow')}"`
}
