// What deploys and rollbacks promise for files inside writable paths (docs/reference/projects.md, "Settings beside data").
import { isRelative, isWithin } from '../project.js'
import type { Command } from '../terminal.js'
import { Contents } from './contents.js'
import { DATA_MARK, type Release, volumePathOf } from './release.js'
import { isWritten, markedAsData, type Revision, ROW, type StackModel } from './stack.js'

type Filter = (path: string) => boolean

const mayBeRow = (data: Contents, file: string): boolean => data.texts(file).some((text) => text?.startsWith(ROW))
/** Whether a container has created the file. Such a file stays in a followed directory. */
const isCreated = (file: string): boolean => file.includes(`/${ROW}`) || file.endsWith(DATA_MARK)

interface PartsDeploy {
  readonly stack: StackModel
  readonly command: Command
  readonly local: Contents
  readonly volumePaths: readonly string[]
  readonly releases: readonly Release[]
}

/** The data after a successful deploy, with the followed files and the parts that `--replace` names. */
export function deployParts(whole: Contents, { stack, command, local, volumePaths, releases }: PartsDeploy): Contents {
  const { args, stdout } = command
  const isEmptying = command.line.includes('--data empty')
  const replaced = args.filter((_, i) => args[i - 1] === '--replace')
  const inPart =
    (part: string): Filter =>
    (file) =>
      isWithin(file, part) && volumePathOf(file, volumePaths) === volumePathOf(part, volumePaths)
  let data = whole
  for (const part of new Set(releases.flatMap(({ settings }) => settings.followed))) {
    if (!volumePathOf(part, volumePaths)) continue
    const where: Filter = (file) => inPart(part)(file) && !isCreated(file)
    const isOpen =
      releases.some(({ settings }) => !settings.followed.includes(part)) ||
      stdout.includes(`Keep ${part} `) ||
      stdout.includes('Takeover from') ||
      isEmptying
    // A container's change stays while the local file is the same, and a file whose sending is not on record stays too.
    const isSent: Filter = (file) => !isOpen && !mayBeRow(whole, file) && !local.texts(file).includes(null)
    data = data.or(local, where).with(local, (file) => where(file) && isSent(file))
  }
  for (const part of replaced.filter((path) => !volumePaths.includes(path))) {
    stack.replacedParts.add(part)
    data = data.with(isEmptying ? Contents.EMPTY : local, inPart(part))
    const path = volumePathOf(part, volumePaths) ?? part
    const wasData = isWritten(whole, (file) => isWithin(file, path)) !== 'no'
    // The path may stay data although all its writes were replaced. The rest of one without data may follow the project again.
    if ((isEmptying || wasData) && isRelative(part))
      data = data.or(markedAsData(path), (file) => file.endsWith(DATA_MARK))
  }
  return data
}

/**
 * Allows any earlier state of what `--replace` has named after a rollback, since the model does not know its writes.
 */
export function returnReplacedParts(stack: StackModel): void {
  const isPart: Filter = (file) => [...stack.replacedParts].some((part) => isWithin(file, part))
  stack.data = stack.data.or(stack.dataBetween(0, Infinity), isPart)
}

/** A rollback brings a followed file back as a container had changed it before the deploy replaced it. */
export function returnChangedParts(stack: StackModel): void {
  const followed = stack.releases.flatMap(({ settings }) => settings.followed)
  const past = stack.dataBetween(0, Infinity)
  const isChanged: Filter = (file) => !isCreated(file) && mayBeRow(past, file)
  stack.data = stack.data.or(past, (file) => followed.some((part) => isWithin(file, part)) && isChanged(file))
}

/** Expects a revision's followed files in one writable path. */
export function returnParts(
  stack: StackModel,
  revision: Revision,
  { where, isMounted }: { readonly where: Filter; readonly isMounted: boolean },
): void {
  const followed = stack.releases.flatMap(({ settings }) => settings.followed)
  const isFollowed: Filter = (file) => where(file) && !isCreated(file) && followed.some((part) => isWithin(file, part))
  const { data } = stack
  // Since the path was data then, only parts have been sent since.
  const isCertain = isMounted && !stack.mayLackVersions && isWritten(revision.data, where) === 'yes'
  const isKnown: Filter = (file) => isCertain && !mayBeRow(data, file) && !mayBeRow(revision.data, file)
  stack.data = data
    .or(stack.dataBetween(0, Infinity), isFollowed)
    .with(revision.data, (file) => isFollowed(file) && isKnown(file))
}
