// Decides about the Compose files and profiles that only this checkout has (docs/reference/project-record.md, "Local files and profiles").
import { hash } from 'node:crypto'
import { relative, resolve } from 'node:path'
import type { ProjectRecordJson } from '../../common/api/project.js'
import { chosenProfiles } from '../../common/rules/active-services.js'
import { isSameComposeFile } from '../../common/rules/compose-files.js'
import { shellWord } from '../../common/shell-word.js'
import { withoutComments } from '../../compose/index.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { LocalSettings } from './contract.js'
import { isTrackedFile } from './git.js'
import { shoalFilePath } from './load.js'
import type { LocalCheckout } from './local-checkout.js'

export const NO_SETTINGS: LocalSettings = { files: [], profiles: [] }

/** The local settings of a checkout, and what a deploy does with them. */
export interface SettingsChoice {
  /** Those that neither git tracks nor the command line names. */
  readonly local: LocalSettings
  readonly leftOut: LocalSettings
  /** Whether the COMPOSE_FILE of an untracked .env has chosen the files. */
  readonly hasLocalFileList: boolean
}

/** Finds the settings that neither git tracks nor the command line names. */
export function findLocalSettings(context: Context): Omit<SettingsChoice, 'leftOut'> {
  const { files, profiles, directory, lookup } = context.projectFiles()
  const flags = context.flags()
  const hasLocalFileList =
    !flags.file?.length && Boolean(lookup('COMPOSE_FILE')) && sourceOf(context, 'COMPOSE_FILE') === 'local'
  const shoalFile = shoalFilePath(context)
  const isLocal = (path: string): boolean => path !== shoalFile && (hasLocalFileList || !isTrackedFile(path))
  const namesProfiles = flags.profile?.length || sourceOf(context, 'COMPOSE_PROFILES') === 'project'
  const local = {
    files: (flags.file?.length ? [] : files.slice(1)).filter(isLocal).map((path) => relative(directory, path)),
    profiles: namesProfiles ? [] : profiles.filter(Boolean),
  }
  return { local, hasLocalFileList }
}

/** Says where the value of a variable is from. `project` is a file that git tracks or that `--env-file` names. */
function sourceOf(context: Context, name: string): 'shell' | 'local' | 'project' {
  const { fileVariables, lookup } = context.projectFiles()
  const path = [...fileVariables].findLast(
    ([, variables]) => variables.has(name) && variables.get(name) === lookup(name),
  )?.[0]
  if (path === undefined) return 'shell'
  return context.flags().envFile?.length || isTrackedFile(path) ? 'project' : 'local'
}

/**
 * Returns the local settings that a deploy leaves out. For another checkout than the last, those are the ones that the record lacks.
 * They stay left out once that checkout has deployed.
 */
export function settingsToLeaveOut(
  local: LocalSettings,
  role: LocalCheckout['role'],
  record: ProjectRecordJson | null,
): LocalSettings {
  if (role === 'first' || !record?.Checkout) return NO_SETTINGS
  const { Files, Profiles } = record.Manifest
  const { LeftOutFiles, LeftOutProfiles, EarlierProfiles } = record.Checkout
  const known = [...Profiles, ...EarlierProfiles]
  const lacksFile = (path: string): boolean => !Files.some((other) => isSameComposeFile(other, path))
  const lacksProfile = (name: string): boolean => !known.includes(name) && !known.includes('*')
  return {
    files: local.files.filter((path) => (role === 'other' ? lacksFile(path) : LeftOutFiles.includes(path))),
    profiles: local.profiles.filter((name) => (role === 'other' ? lacksProfile(name) : LeftOutProfiles.includes(name))),
  }
}

/** @throws Exit if the local .env of another checkout than the last chooses another first Compose file */
export function checkFirstFile(context: Context, { role }: LocalCheckout, record: ProjectRecordJson | null): void {
  const { files, directory } = context.projectFiles()
  const own = relative(directory, files[0]!)
  const recorded = record?.Manifest.Files[0]
  if (role !== 'other' || own === recorded) return
  throw new Exit(
    1,
    `COMPOSE_FILE in the local .env names ${own}, and the stack was deployed with ${recorded}: choose the files with -f`,
  )
}

/** Has the context read the project without these settings, and warns of each. */
export function leaveOut(context: Context, leftOut: LocalSettings, record: ProjectRecordJson | null): void {
  if (leftOut.files.length + leftOut.profiles.length === 0) return
  const { files, profiles, directory } = context.projectFiles()
  const flags = files.map((path) => `-f ${shellWord(relative(context.workingDirectory, path))}`).join(' ')
  for (const path of leftOut.files)
    context.warn(`${path} is left out, since only this checkout has or chooses it: to deploy it, add ${flags}`)
  for (const name of leftOut.profiles)
    context.warn(
      `profile ${name} is left out, since only COMPOSE_PROFILES chooses it: to deploy it, add ${profiles.map((profile) => `--profile ${shellWord(profile)}`).join(' ')}`,
    )
  // "*" still stands for the profiles that the stack has.
  const recorded = leftOut.profiles.includes('*') ? (record?.Manifest.Profiles ?? []) : []
  context.choose({
    files: files.filter((path) => !leftOut.files.includes(relative(directory, path))),
    profiles: chosenProfiles([...profiles.filter((name) => !leftOut.profiles.includes(name)), ...recorded]),
  })
}

/** Returns a digest of each of these Compose files, by its relative path. Comments, line ends and encodings do not count. */
export function fileDigests(context: Context, paths: readonly string[]): Record<string, string> {
  const digests = paths.flatMap((path) => {
    const bytes = path === '-' ? null : context.files.read(resolve(context.projectFiles().directory, path))
    return bytes ? [[path, hash('sha256', withoutComments(bytes, path).text, 'base64url')]] : []
  })
  return Object.fromEntries(digests)
}
