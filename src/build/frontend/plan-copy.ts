import { posix } from 'node:path'
import { hasWildcards } from '../../common/index.js'
import type { CopyItemSpec } from '../graph.js'
import { fileNameOf } from './heredoc.js'
import type { CopyInstruction } from './instructions.js'
import { addRemote, remoteKind } from './remote-source.js'
import { dockerfileError } from './source-error.js'
import type { StagePlan } from './stage-plan.js'

const MODE_MAX = 0o7777
const SYMBOLIC_MODE = /^(?:[ugoa]*(?:[-+=](?:[rwxXst]*|[ugo]))+)(?:,[ugoa]*(?:[-+=](?:[rwxXst]*|[ugo]))+)*$/

function checkMode(text: string): void {
  if (/^\d+$/.test(text) ? /^[0-7]+$/.test(text) && Number.parseInt(text, 8) <= MODE_MAX : SYMBOLIC_MODE.test(text))
    return
  throw dockerfileError(`invalid chmod parameter: '${text}'. it should be octal string and between 0 and 07777`)
}

/** Makes the path absolute. A trailing slash, which means a directory, is preserved. */
function destinationOf(path: string, workingDir: string): string {
  const isDirectory = path === '' || /(?:^|\/)\.?$/.test(path)
  const absolute = posix.resolve('/', workingDir, path)
  return isDirectory && absolute !== '/' ? `${absolute}/` : absolute
}

/** The path relative to the tree's root. ".." cannot escape the root. */
const belowRoot = (path: string): string => posix.resolve('/', path).slice(1)

/** With --parents a "/./" in the path stays: from there on the path is kept. */
function sourcePath(path: string, keepsParents: boolean): string {
  const pivot = keepsParents ? path.indexOf('/./') : -1
  return pivot < 0 ? belowRoot(path) : `${belowRoot(path.slice(0, pivot))}/./${belowRoot(path.slice(pivot + 3))}`
}

/** @throws invalid `badDockerfile` */
export function planCopy(plan: StagePlan, step: CopyInstruction): void {
  const { state } = plan
  const isAdd = step.kind === 'add'
  const [chown, chmod, checksum] = [step.chown, step.chmod, step.checksum].map((text) => plan.expand(text))
  const sources = step.sources.map((source) => plan.expand(source))
  const destination = plan.expand(step.destination)
  if (chmod) checkMode(chmod)
  if (checksum) {
    if (sources.length !== 1) throw dockerfileError("checksum can't be specified for multiple sources")
    if (remoteKind(sources[0]!) === null) throw dockerfileError('checksum requires HTTP(S) or Git sources')
  }
  const items = sources.map((source): CopyItemSpec => {
    const kind = remoteKind(source)
    if (kind !== null && !isAdd)
      throw dockerfileError(`source can't be a ${kind === 'git' ? 'git ref' : 'URL'} for COPY`)
    if (kind !== null) return addRemote(plan, step, { source, kind, checksum: checksum || null })
    const path = sourcePath(source, step.keepsParents)
    if (step.from === '') plan.scope.checkIgnored(step, source)
    return {
      type: 'path',
      from: plan.tree(step.from, posix.normalize(path).replace(/^\.$/, '')),
      path,
      hasWildcards: hasWildcards(path),
      unpacks: step.unpacks ?? isAdd,
      keepsParents: step.keepsParents,
      exclude: step.exclude,
    }
  })
  for (const heredoc of step.contents) {
    const { content, expands } = heredoc
    const text = expands ? plan.expand(content, { hasPlainQuotes: true }) : content
    items.push({ type: 'content', name: fileNameOf(heredoc), content: text })
  }
  plan.add((common) => ({
    ...common,
    kind: 'copy',
    items,
    destination: destinationOf(destination, state.workingDir),
    chown: chown || null,
    chmod: chmod || null,
    isLink: step.isLink,
  }))
  const historyWords = [
    isAdd ? 'ADD' : 'COPY',
    ...(step.keepsParents ? ['--parents'] : []),
    ...(chown ? [`--chown=${chown}`] : []),
    ...(chmod ? [`--chmod=${chmod}`] : []),
    ...sources,
    ...step.contents.map((c) => `<<${c.name}`),
    destination,
  ]
  state.addHistory(`${historyWords.join(' ')} # buildkit`, true)
}
