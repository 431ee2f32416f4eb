// Which release the services of a project's shared image have (docs/reference/updates.md, and projects.md, "Images").
import { BROKEN, BUILD_CONTEXT, RELEASE_FILE } from '../project.js'
import type { Command } from '../terminal.js'
import { namedServices, selectedServices } from './parts.js'
import type { Release } from './release.js'
import type { StackModel } from './stack.js'

/** What the migration of a release does. A release is named vNUMBER, or vNUMBER-KIND unless it is good. */
export const RELEASE_KINDS = ['good', 'fails', 'fails-in-production', 'hangs'] as const
export type ReleaseKind = (typeof RELEASE_KINDS)[number]
export const FIRST_RELEASE = 'v0'
/** The suffix that the schema has until a migration has ended. */
export const UNFINISHED = ', unfinished'
/** The release of an image that may not have been built. */
const MISSING = `${BROKEN}, or missing`

const numberOf = (release: string): number => Number(/^v(\d+)/.exec(release)?.[1] ?? -1)
export const isNewer = (a: string, b: string): boolean => numberOf(a) > numberOf(b)
export const kindOf = (release: string): ReleaseKind =>
  RELEASE_KINDS.findLast((kind) => release.includes(`-${kind}`)) ?? 'good'

/** The release of an image, from its file of that name and from all its files, of which one may be broken. */
export const imageRelease = (release: string | null, texts: readonly (string | null)[]): string =>
  release ? release.trim() + (texts.some((text) => text?.includes(BROKEN)) ? ` ${BROKEN}` : '') : ''

export const imagesOf = (releases: readonly Release[]): string[] => [...new Set(releases.flatMap((r) => r.images))]
export const isSchedule = (updates: string): boolean => !['none', 'notify'].includes(updates)

/** Whether a deploy leaves the images of the registry as they are. */
export const keepsImages = ({ args }: Command, { settings }: Pick<Release, 'settings'>): boolean =>
  settings.updates !== 'none' && !args.includes('--pull')

/** The releases that a deploy may give a service. */
export function deployedImages(stack: StackModel, command: Command, release: Release): string[] {
  const { service, definition } = release
  if (!definition.image) return []
  const { checkout } = command
  // A job may have stayed with the data, so the servers' image is the project's.
  const servers = stack.current.filter((other) => !other.definition.kind)
  const isPulledByName = ({ images }: Release): boolean => images.some((image) => stack.pulledByName.has(image))
  const present = imagesOf([...servers, ...stack.current.filter((r) => r.service === service || isPulledByName(r))])
  const isKnown = stack.isCertain && imagesOf(servers).length > 0
  const earlier = isKnown ? present : imagesOf(stack.releases)
  if (definition.image === 'pulled') {
    // A deploy that cannot reach the registry may keep the image.
    if (!keepsImages(command, release)) return [...new Set([stack.published, ...(command.isDisturbed ? earlier : [])])]
    return isKnown ? present : [...new Set([stack.published, ...earlier])]
  }
  const builds = selectedServices(command).some((name) => checkout.project.services[name]!.build === 'named')
  if (!builds) return isKnown ? present : [MISSING, ...earlier, ...imagesOf(stack.composeReleases)]
  const files = checkout.files(BUILD_CONTEXT.source).map(([, text]) => text)
  return [imageRelease(checkout.read(`${BUILD_CONTEXT.source}/${RELEASE_FILE}`), files)]
}

/** Notes whether the project has a schedule of updates after a command. A rollback turns it neither on nor off. */
export function noteSchedule(stack: StackModel, command: Command, added: readonly Release[]): void {
  const { args, line, status, isDisturbed } = command
  if (line.startsWith('stack rm') && stack.hasSchedule === 'yes') stack.hasSchedule = 'maybe'
  if (args[0] !== 'deploy' || added.length === 0) return
  const values = new Set(added.map(({ settings }) => (isSchedule(settings.updates) ? 'yes' : 'no')))
  const isApplied = status === 0 && !isDisturbed && !args.includes('--detach') && namedServices(command).length === 0
  const possible = [...new Set([...values, ...(isApplied ? [] : [stack.hasSchedule])])]
  stack.hasSchedule = possible.length === 1 ? possible[0]! : 'maybe'
}
