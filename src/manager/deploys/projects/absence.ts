// The rule "absence is no decision" (docs/reference/project-record.md). Pure.
import { type DeploymentStep, type ProjectManifest, type ProjectPath, StepAction } from '#proto'
import type { CheckoutJson, LocalPathJson, Removal } from '../../../common/api/project-plan.js'
import { listOf } from '../../../common/list-of.js'
import { isOverrideFile, SHOAL_FILE } from '../../../common/rules/project-labels.js'
import { shellWord } from '../../../common/shell-word.js'
import { serviceNamed } from '../stacks/steps.js'
import { type PlanContext, refusal } from './contract.js'

/** The size above which a single file can count as most of a directory. Configuration files are smaller. */
const LARGE_FILE_BYTES = 100_000
/** How many checkouts a record keeps for each path. */
const ORIGINS_MAX = 5
const SHRUNK = 'has lost most of its bytes here'
const INCOMPLETE = 'is incomplete here, as in a sparse checkout or without a submodule or LFS objects'

/** What is known about the files of a path that were sent, and that the checkout lacks. */
export interface MissingFiles {
  /** Whether this checkout had those files, so that their absence is a deletion. */
  readonly isOwn: boolean
  /** Whether git tracked all of them, and has checked out all that it tracks now. Then it has deleted them, in any clone. */
  readonly isTracked?: boolean
  /** Whether git has not checked out some of them. */
  readonly isIncomplete?: boolean
}

/** The contents that a path had when it was sent. */
export interface SentContents extends MissingFiles {
  readonly sizeBytes: number
  readonly fileCount: number
}

/** The part of a path's record that describes the checkouts that have had its version. */
export type Senders = Pick<ProjectPath, 'origins' | 'isFullyTracked'>

/** Whether this checkout has had all that was sent of a path, and has not been cleaned of its untracked files since. */
export const isSender = (
  { Origin = '', FullyTrackedPaths = [] }: Pick<CheckoutJson, 'Origin' | 'FullyTrackedPaths'>,
  path: string,
  { origins, isFullyTracked }: Senders,
): boolean => origins.includes(Origin) && (isFullyTracked || !FullyTrackedPaths.includes(path))

/** Returns what git says about the missing files of a directory. `sent` is its record. */
export const gitDeletions = (
  { CompletePaths = [], IncompletePaths = [] }: Pick<CheckoutJson, 'CompletePaths' | 'IncompletePaths'>,
  path: string,
  sent: Pick<ProjectPath, 'isFullyTracked'> | undefined,
): Omit<MissingFiles, 'isOwn'> => ({
  isTracked: Boolean(sent?.isFullyTracked) && CompletePaths.includes(path),
  isIncomplete: IncompletePaths.includes(path),
})

/**
 * Returns the senders of a path whose files this checkout has completely. `earlier` are the senders of the same
 * version.
 */
export const withSender = (checkout: CheckoutJson, path: string, earlier: Senders | undefined): Senders => ({
  origins: withOrigin(checkout, earlier?.origins ?? []),
  isFullyTracked: Boolean(earlier?.isFullyTracked || checkout.FullyTrackedPaths?.includes(path)),
})

/** Returns the checkouts that have deployed the Compose files of a new manifest. */
export const originsOfFiles = ({ checkout, record }: PlanContext, { files }: ProjectManifest): string[] =>
  withOrigin(checkout, record?.manifest?.files.join('\0') === files.join('\0') ? record.manifest.origins : [])

const withOrigin = ({ Origin }: CheckoutJson, earlier: readonly string[]): string[] =>
  [...earlier.filter((origin) => origin !== Origin), ...(Origin ? [Origin] : [])].slice(-ORIGINS_MAX)

/** Says how a local path lacks what was sent of it, as a clause. Null if the path decides. */
export function absenceOf(local: LocalPathJson, sent: SentContents): string | null {
  if (sent.isTracked) return null
  if (!local.Exists) return 'is missing here'
  if (local.FileName !== '') return sent.isIncomplete ? INCOMPLETE : null
  if (sent.isIncomplete) return INCOMPLETE
  if (local.FileCount === 0 && sent.fileCount > 0) return 'has only placeholders here'
  if (sent.isOwn) return null
  const lostFiles = sent.fileCount - local.FileCount
  const lostBytes = sent.sizeBytes - local.SizeBytes
  const isMost = lostBytes > local.SizeBytes && (lostFiles > 1 || (lostFiles === 1 && lostBytes > LARGE_FILE_BYTES))
  return isMost ? SHRUNK : null
}

/** Notes that a path stays as it was deployed. @throws conflict if that would withhold a change of one of its files */
export function keepPath(
  { checkout, kept, warnings }: PlanContext,
  { Path, Exists }: LocalPathJson,
  absence: string,
): void {
  const lack = absence === SHRUNK ? 'lacks most of the bytes that were deployed' : absence
  if ([SHRUNK, INCOMPLETE].includes(absence) && checkout.ChangedPaths?.includes(Path))
    throw refusal(
      `${Path} has changed files, but ${lack}.\nRestore what is missing, or deploy without it: shoal deploy --allow-missing ${shellWord(Path)}`,
    )
  kept.push({ Kind: 'path', Name: Path, Message: `${Path} as it was deployed, since it ${absence}` })
  if (Exists)
    warnings.push({
      Code: 'path_kept',
      Message: `${Path} ${absence}, so the cluster keeps its own. To send the local one: shoal deploy --allow-missing ${Path}`,
    })
}

/**
 * Compares the files and variables of the checkout with those of the last deploy.
 *
 * @throws conflict if services would change while something that defined them is missing
 */
export function checkDefinition(
  context: PlanContext,
  { steps, removals }: { readonly steps: readonly DeploymentStep[]; readonly removals: readonly Removal[] },
): void {
  const { view, stack, request, checkout, record, kept, warnings } = context
  for (const Name of checkout.KeptFiles)
    kept.push({
      Kind: 'file',
      Name,
      Message: `the settings of ${Name}, which is missing here. To deploy without them: --allow-missing ${Name}`,
    })
  const why = request.project?.isPartial ? 'which the command does not name' : 'whose profile is not active'
  for (const Name of request.retained.filter((name) => serviceNamed(view, stack, name)))
    kept.push({ Kind: 'service', Name, Message: `service ${Name}, ${why}` })
  if (!record || steps.every(({ action }) => action === StepAction.STEP_KEEP)) return

  const missing = missingFiles(context, removals).filter(({ path }) => !checkout.AllowMissing.includes(path))
  // An override file that has vanished together with other files was not deleted on purpose, as after `git clean`.
  const isDeletion =
    record.manifest!.origins.includes(checkout.Origin ?? '') &&
    checkout.KeptFiles.length === 0 &&
    missing.every(({ path }) => isOverrideFile(path))
  if (isDeletion)
    for (const { path } of missing)
      warnings.push({ Code: 'file_deleted', Message: `${path} was deleted here, so the deploy removes its settings` })
  else if (missing.length > 0)
    throw refusal(
      [
        ...missing.map(({ cause }) => cause),
        `Restore what is missing, or deploy without it: shoal deploy ${missing.map(({ path }) => `--allow-missing ${path}`).join(' ')}`,
      ].join('\n'),
    )
  const unset = record.manifest!.variables.filter((v) => !v.isFromFile && checkout.UnsetVariables.includes(v.name))
  if (unset.length > 0)
    warnings.push({
      Code: 'variable_unset',
      Message: `the last deploy had ${listOf(unset.map(({ name }) => name))} in its environment, and this one has not`,
    })
}

function missingFiles(
  { manifest, checkout, record }: PlanContext,
  removals: readonly Removal[],
): { readonly path: string; readonly cause: string }[] {
  const last = record!.manifest!
  const missing = (path: string, cause = `the last deploy has read ${path}, and this one has not`) => ({ path, cause })
  // Only the record of an earlier version has no files. Its settings of a group can only be from x-shoal.
  if (last.files.length === 0)
    return manifest.shoalFile === '' &&
      manifest.settings === '' &&
      last.settings !== '' &&
      removals.some(({ Kind }) => Kind === 'backup' || Kind === 'standby' || Kind === 'restore_points')
      ? [missing(SHOAL_FILE, `the stack's data has the protection of ${SHOAL_FILE}, which is missing here`)]
      : []

  // The first file may have been renamed, and an override file may have another spelling.
  const files = last.files.slice(1).filter((path) => {
    if (manifest.files.includes(path)) return false
    if (path === last.shoalFile) return manifest.shoalFile === ''
    return !checkout.NamesFiles && !(isOverrideFile(path) && manifest.files.some(isOverrideFile))
  })
  const unset = last.variables.filter((v) => v.isFromFile && checkout.UnsetVariables.includes(v.name))
  const envFiles = unset.length > 0 ? last.envFiles.filter((path) => !manifest.envFiles.includes(path)) : []
  const names = listOf(unset.map(({ name }) => name))
  return [
    ...files.map((path) => missing(path)),
    ...envFiles.map((path) => missing(path, `the last deploy had ${names} from ${path}, which this one has not read`)),
    ...last.otherFiles.filter((path) => checkout.MissingFiles.includes(path)).map((path) => missing(path)),
  ]
}
