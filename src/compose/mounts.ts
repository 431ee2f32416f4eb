import { posix } from 'node:path'
import { isCdiName } from '../common/rules/cdi-name.js'
import { type DocumentPath, type Mapping, mapping } from './tree.js'

const PROPAGATION = ['rprivate', 'private', 'rshared', 'shared', 'rslave', 'slave']

const isDrive = (text: string): boolean => /^[A-Za-z]$/.test(text)

/** Whether the source of a mount is a path on the host and not the name of a volume. */
export const isHostPath = (source: string): boolean => /^(?:[./~]|\\\\|[A-Za-z]:)/.test(source)

/** Reads "SOURCE:TARGET:OPTION,OPTION" into the long form. */
export function parseVolume(text: string, at: DocumentPath): Mapping {
  if (text === '') at.fail('a volume needs at least a target')
  const parts: string[] = []
  for (const part of text.split(':')) {
    // The colon after a drive letter is part of the path, as in C:\data, also in a target.
    const last = parts.at(-1)
    if (last !== undefined && isDrive(last) && text.length > 2) parts[parts.length - 1] = `${last}:${part}`
    else parts.push(part)
  }
  if (parts.some((p) => p === '')) at.fail(`${JSON.stringify(text)} has an empty part between colons`)
  if (parts.length > 3) at.fail(`${JSON.stringify(text)} has too many colons: use the long form (type, source, target)`)
  const [first, second, options = ''] = parts as [string, string?, string?]
  const out = mapping()
  const bind = mapping()
  const volume = mapping()
  const source = second === undefined ? '' : first
  out.type = isHostPath(source) ? 'bind' : 'volume'
  if (source) out.source = source
  out.target = posix.normalize(second ?? first).replace(/(.)\/$/, '$1')
  for (const option of options.split(',')) {
    if (option === 'ro') out.read_only = true
    else if (option === 'nocopy') volume.nocopy = true
    else if (option === 'z' || option === 'Z') bind.selinux = option
    else if (PROPAGATION.includes(option)) bind.propagation = option
  }
  // The short form creates missing directories on the host, as it always has.
  if (out.type === 'bind') out.bind = Object.assign(bind, { create_host_path: true })
  else {
    if (Object.keys(bind).length > 0) out.bind = bind
    out.volume = volume
  }
  if (out.type === 'bind' && Object.keys(volume).length > 0) out.volume = volume
  return out
}

/** Reads "/dev/a:/dev/b:rwm" into the long form. */
export function parseDevice(text: string, at: DocumentPath): Mapping {
  const [source, target, permissions, ...more] = (isCdiName(text) ? [text] : text.split(':')) as [string, ...string[]]
  if (more.length > 0) at.fail(`${JSON.stringify(text)} has too many colons: use source, target and permissions`)
  return mapping({ source, target: target || source, permissions: permissions ?? 'rwm' })
}
