// The steps of `shoal protect`, in their order. It changes only compose.shoal.yaml.

import { existsSync } from 'node:fs'
import { relative } from 'node:path'
import { readFileText } from '../../common/file-text.js'
import { printable } from '../../common/printable.js'
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import type { Labels } from '../../common/rules/labels.js'
import { isNoHold } from '../../common/rules/request-hold.js'
import { requireSizeForData, volumeSizeBytes } from '../../common/rules/volume-size.js'
import { humanSize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { translateProject } from '../../compose/translate/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { useStoredEnv } from '../compose/stored-env.js'
import { requireBackupCoverage } from '../deploy/backup-coverage.js'
import type { Classification } from '../deploy/classify-mounts.js'
import { dataGroupName } from '../deploy/data-group.js'
import { fetchDeployedStack } from '../deploy/deployed-stack.js'
import { changedRoutes, routesOf } from '../deploy/domain-flags.js'
import { loadDeployedProject, loadWithoutShoalFile, SHOAL_FILE, shoalFilePath } from '../deploy/load.js'
import { checkSettingsPlace } from '../deploy/misplaced-settings.js'
import { classifyProject } from '../deploy/mounts.js'
import { EXTENSION } from '../deploy/path-settings.js'
import { BACKUP_LABEL, checkLabelValues, protectionLabels, VOLUME_LABELS_PATH } from '../deploy/protection.js'
import { safetyLines } from '../deploy/safety-lines.js'
import { withStorableFiles } from '../deploy/secrets-configs.js'
import { writeOutputFile } from '../output-file.js'
import { withSeccompProfiles } from '../stack/project.js'
import { changedVolumeLabels, lacksSize, type ProtectFlags } from './changes.js'
import { measureData } from './data-size.js'
import { domainCheckChanges } from './domain-checks.js'
import { domainPortWarnings, withImagePorts } from './domain-ports.js'
import { dumpChanges } from './dumps.js'
import { healthChanges } from './health.js'
import { changedHolds, holdEdits, holdLines } from './holds.js'
import { memoryChanges } from './memory.js'
import { migrationChanges } from './migrations.js'
import { pathChanges } from './paths.js'
import { closedPortWarnings, portChanges, portOutcome } from './ports.js'
import { missingPrerequisites } from './prerequisites.js'
import { askForFlags, Prompt } from './questions.js'
import {
  isRehearsalUndecided,
  rehearseChanges,
  testChanges,
  withRehearsalPoints,
  withTestRehearsal,
} from './rehearse.js'
import { allServices } from './services.js'
import { editLabels, type LabelEdit } from './shoal-file.js'
import {
  costLines,
  losslessWarnings,
  type Protection,
  projectWarnings,
  STANDBY_COSTS,
  summaryLines,
} from './summary.js'
import { assessUpdates, canUndo, noUndoLines } from './update-safety.js'
import { updateChanges } from './updates.js'

/** Updates the project's compose.shoal.yaml, and says what the swarm still lacks. */
export async function protectProject(context: Context, given: ProtectFlags): Promise<void> {
  const flags = withTestRehearsal(given)
  await context.keepResolvedDirectory()
  await useStoredEnv(context, () => loadDeployedProject(context))
  const declared = loadDeployedProject(context)
  checkSettingsPlace(declared)
  const path = shoalFilePath(context)
  const prompt = process.stdin.isTTY ? new Prompt(context.cli, process.stdin) : null
  if (!prompt && !hasSettings(flags) && !existsSync(path))
    throw new Exit(1, 'nothing to add: give --domain, --backup or --size, or run the command on a terminal')
  const health = healthChanges(declared, flags)
  const ports = portChanges(declared, flags, () => loadWithoutShoalFile(context))
  const memory = memoryChanges(declared, flags.limitMemory)
  const api = await context.api()
  const translated = translateProject(withStorableFiles(withSeccompProfiles(declared))).project
  const present = await classifyProject(api, translated)
  const paths = pathChanges(present, flags)
  const volumes = { ...translated.volumes }
  for (const key of paths.importedVolumes) volumes[key] = { ...volumes[key], external: false }
  const classified =
    flags.import || flags.exclude
      ? await classifyProject(api, { ...translated, volumes, extensions: paths.extensions })
      : present
  const stack = await fetchDeployedStack(api, declared.name)
  const withPorts = await withImagePorts(api, { project: declared, stack }, flags.domain)
  const protection = await chooseProtection({ context, declared: withPorts, classified, prompt }, flags).finally(() =>
    prompt?.close(),
  )
  const { labels, routes } = protection
  const current = protectionLabels(declared)
  const deployed = stack.services.map(({ Spec }) => Spec.Name)
  const hasNewSchedule = Boolean(labels[BACKUP_LABEL]) && !current[BACKUP_LABEL]
  const dumps = dumpChanges({ declared, classified: classified.project, deployed, hasNewSchedule }, flags.dump)
  // With a schedule from before, other flags still work, so that the paths can be settled one by one.
  if (flags.backup !== undefined || !current[BACKUP_LABEL]) requireBackupCoverage(classified, labels, stack)
  const holds = changedHolds(declared, routes, flags.hold)
  const checks = domainCheckChanges(declared, routes, flags)
  const updates = updateChanges(classified.project, labels, flags)
  const published = portOutcome(ports.project, routes)
  const test = testChanges(declared, flags.test)
  const migrations = migrationChanges(declared, flags.migrations)
  const missing = await missingPrerequisites(api, classified.project, protection)

  const before = existsSync(path) ? readFileText(path) : ''
  const textWith = (rehearsalEdits: readonly LabelEdit[]): string =>
    editLabels(before, [
      ...routeEdits(declared, protection),
      ...holdEdits(declared, holds),
      ...checks.edits,
      ...health.edits,
      ...ports.edits,
      ...memory.edits,
      ...dumps.edits,
      ...inOwnExtension(declared, before, [
        ...volumeEdits(declared, protection),
        ...ports.settingEdits,
        ...paths.edits,
        ...updates.edits,
        ...rehearsalEdits,
        ...test.edits,
        ...migrations.edits,
      ]),
    ])
  const rehearsal = await chooseRehearsals(context, { project: classified.project, labels, flags, textWith })
  const after = textWith(rehearsal.edits)
  if (!flags.dryRun && after !== before) await writeOutputFile(path, after)

  const hasNewHold = [...holds].some(
    ([name, hold]) => !isNoHold(hold) && routesOf(allServices(declared)[name]!).length === 0,
  )
  printLines(context, [
    ...summaryLines(classified, protection, [...holdLines(holds), ...checks.lines]),
    ...ports.lines,
    ...published.lines,
    ...paths.lines,
    ...dumps.lines,
    ...rehearsal.lines,
    ...test.lines,
    ...migrations.lines,
    ...updates.lines,
    ...health.lines,
    ...memory.lines,
    ...rehearsal.assessment,
    ...costLines({
      before: current,
      after: labels,
      hasNewHold,
      dumps: dumps.defaults,
      hasNewRehearsals: rehearsal.isNew,
    }),
    ...(flags.standby ? ['', ...STANDBY_COSTS] : []),
  ])
  const wrongPorts = domainPortWarnings(withPorts, routes, flags.domain)
  const warnings = [
    // With the right port, the domain may replace the one that the gateway needs.
    ...(wrongPorts.length > 0 ? wrongPorts : published.warnings),
    ...closedPortWarnings(ports, routes),
    ...projectWarnings(classified, protection),
    ...losslessWarnings(published.project, protection),
    ...paths.warnings,
    ...health.warnings,
    ...(labels[BACKUP_LABEL] ? dumps.warnings : []),
  ]
  for (const warning of warnings) context.warn(printable(warning))
  if (dumps.lines.length > 0 && !labels[BACKUP_LABEL])
    context.warn('there is no backup schedule, so only `shoal backup run` makes dumps: add --backup daily')
  if (missing.length > 0) printLines(context, ['', 'Still missing:', ...missing.map((line) => `  - ${line}`)])
  const shown = relative(context.workingDirectory, path)
  if (after === before) printLines(context, ['', `No change to ${shown}.`])
  else if (flags.dryRun) printLines(context, ['', `Would write ${shown}:`, ...after.trimEnd().split(/\r\n?|\n/)])
  else printLines(context, ['', `Wrote ${shown}. To apply it: shoal deploy`])
}

/** The flags that change a setting. */
const SETTING_FLAGS: readonly (keyof ProtectFlags)[] = [
  ...(['domain', 'hold', 'checkPath', 'maxErrorRate', 'closePort', 'openPort', 'localPort'] as const),
  ...(['backup', 'verify', 'dump', 'follow', 'keep', 'import', 'exclude'] as const),
  ...(['size', 'restorePoints', 'standby', 'standbyMaxInterval', 'failoverAfter', 'lossless'] as const),
  ...([
    'updates',
    'minAge',
    'rehearse',
    'test',
    'migrations',
    'limitMemory',
    'replaceUnhealthy',
    'keepUnhealthy',
  ] as const),
]

const hasSettings = (flags: ProtectFlags): boolean => SETTING_FLAGS.some((key) => flags[key] !== undefined)

interface RehearsalInput {
  readonly project: Project
  /** The labels that the project's data gets. */
  readonly labels: Labels
  readonly flags: ProtectFlags
  /** Returns the new compose.shoal.yaml with these edits of the setting. */
  readonly textWith: (edits: readonly LabelEdit[]) => string
}

/** Applies the flags to the setting of rehearsals. Without a choice, a first size turns it on if updates could then be undone. */
async function chooseRehearsals(
  context: Context,
  { project, labels, flags, textWith }: RehearsalInput,
): Promise<ReturnType<typeof rehearseChanges> & { readonly assessment: readonly string[]; readonly isNew: boolean }> {
  const isUndecided = isRehearsalUndecided(project, labels, flags)
  const changes = rehearseChanges(project, labels, isUndecided ? { rehearse: true } : flags)
  const safety = await assessUpdates(context, textWith(changes.edits))
  if (isUndecided && safety && !canUndo(safety))
    return {
      ...rehearseChanges(project, labels, { rehearse: false }),
      assessment: ['', ...noUndoLines(safety)],
      isNew: false,
    }
  const isNew = changes.edits.some(({ value }) => value === 'true')
  return { ...changes, assessment: safety ? ['', ...safetyLines(safety)] : [], isNew }
}

const printLines = ({ cli }: Context, lines: readonly string[]): void =>
  cli.out(lines.map((line) => `${printable(line)}\n`).join(''))

/** The context in which the settings are chosen. */
interface ChoiceContext {
  readonly context: Context
  readonly declared: Project
  readonly classified: Classification
  /** The prompt for questions, or null without a terminal. */
  readonly prompt: Prompt | null
}

/** Applies the flags, or else the user's answers, to the project's settings. */
async function chooseProtection(choice: ChoiceContext, given: ProtectFlags): Promise<Protection> {
  // Domains belong to the services of the files, and not to those that the translation adds or renames.
  const project = { ...choice.declared, volumes: choice.classified.project.volumes }
  const current = protectionLabels(project)
  const prompt = hasSettings(given) ? null : choice.prompt
  const flags = prompt ? await askForFlags(prompt, project, current) : withRehearsalPoints(project, current, given)
  const routes = changedRoutes(project, flags.domain ?? [])
  const labels = changedVolumeLabels(current, flags)
  checkLabelValues(project, labels)
  if (flags.size === undefined && !lacksSize(labels)) return { routes, labels }
  return { routes, labels: await withSize({ ...choice, prompt }, labels, flags.size) }
}

/** Returns the labels with a size that the data fits in: the given one, or one that follows from the data. */
async function withSize(
  { context, classified, prompt }: ChoiceContext,
  labels: Labels,
  given: string | undefined,
): Promise<Labels> {
  const { dataBytes, proposal } = await measureData(await context.api(), classified)
  const apply = (size: string): Labels => {
    const sized = changedVolumeLabels(labels, { size })
    requireSizeForData(dataGroupName(classified.project), {
      sizeBytes: volumeSizeBytes(sized),
      dataBytes: dataBytes ?? 0,
    })
    return sized
  }
  if (given !== undefined) return apply(given)
  if (dataBytes !== null)
    printLines(context, [
      `The project has ${humanSize(dataBytes, 3)} of data. Its size should be at least three times that.`,
    ])
  if (prompt) return prompt.ask('Size limit of all data', proposal, apply)
  if (dataBytes !== null) return apply(proposal)
  throw new Exit(
    1,
    'cannot measure the data, since its host does not answer or a local path is unreadable, or a path is not imported yet: give --size, at least three times the data',
  )
}

function routeEdits(project: Project, { routes }: Protection): LabelEdit[] {
  return [...routes].flatMap(([name, entries]) => {
    const value = entries.join(',')
    if (value === routesOf(project.services[name] ?? project.disabled[name]!).join(',')) return []
    return { path: ['services', name, 'deploy', 'labels'], label: DOMAIN_LABEL, value: value || null }
  })
}

/** Returns the edits of the labels that differ. The others keep their text, which may have variables. */
function volumeEdits(project: Project, { labels }: Protection): LabelEdit[] {
  const current = protectionLabels(project)
  const changed = Object.keys({ ...current, ...labels }).filter((label) => labels[label] !== current[label])
  return changed.map((label) => ({ path: VOLUME_LABELS_PATH, label, value: labels[label] ?? null }))
}

/** Returns edits of x-shoal. @throws Exit if another file has it: Compose replaces an extension as a whole */
function inOwnExtension(project: Project, text: string, edits: readonly LabelEdit[]): readonly LabelEdit[] {
  const hasSettings = Object.values(project.extensions[EXTENSION] ?? {}).some((v) => Object.keys(v ?? {}).length > 0)
  if (edits.length > 0 && hasSettings && !text.includes(EXTENSION))
    throw new Exit(1, project.withLocation([EXTENSION], `move it to ${SHOAL_FILE}, or edit it here`))
  return edits
}
