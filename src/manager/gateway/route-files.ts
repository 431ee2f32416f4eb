// The secrets and configs that routes refer to: password files and error pages.
import { type Config, type DomainRoute, GatewayFile, type Secret, type ServiceSpec } from '#proto'
import { invalid, ShoalError, STACK_LABEL, strictFileText } from '../../common/index.js'
import { AUTH_LABEL, ERROR_PAGE_LABEL, versionLabel } from '../../common/rules/domain-labels.js'
import { findVersion } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { parseHtpasswd } from './htpasswd.js'
import { ERROR_PAGE_BYTES_MAX } from './options.js'

/** A secret is a password file, and a config is an error page. */
export type FileKind = 'secret' | 'config'

const LABELS = { secret: AUTH_LABEL, config: ERROR_PAGE_LABEL }

/**
 * The name of the object that a label of the service refers to. `stack deploy` puts the stack's name before those of its
 * objects, and NAME.vN may be a version of NAME.
 */
export function scopedName(view: ReadView, spec: ServiceSpec | null, kind: FileKind, name: string): string {
  const stack = spec?.annotations?.labels[STACK_LABEL]
  const names = stack ? [`${stack}_${name}`, name] : [name]
  return (
    names.find((n) => view.byName(kind, n)) ??
    names.flatMap((n) => findVersion(view, kind, n) ?? [])[0]?.spec?.annotations?.name ??
    name
  )
}

/** The file that a label of the service names, or why it cannot be used. */
export function findFile(
  view: ReadView,
  spec: ServiceSpec | null,
  kind: FileKind,
  given: string,
): GatewayFile | ShoalError {
  const name = scopedName(view, spec, kind, given)
  const pinned = view.get(kind, spec?.annotations?.labels[versionLabel(kind, name)] ?? '')
  const namesVersion = !name.endsWith(given)
  const object = pinned?.replaced === name && !namesVersion ? pinned : view.byName(kind, name)
  const file = object && parsed(kind, object)
  if (file && !(file instanceof ShoalError)) return file
  const why = file ? `cannot be used: ${file.message}` : `not found: create it with: shoal ${kind} create ${name} FILE`
  return invalid('badLabel', `label ${LABELS[kind]}: ${kind} ${name} ${why}`, { label: LABELS[kind] })
}

/** The files that gateways need for the routes. One that has just been removed is left out. */
export function filesOfRoutes(view: ReadView, routes: readonly DomainRoute[]): GatewayFile[] {
  const byId = (kind: FileKind, ids: readonly string[]): GatewayFile[] =>
    [...new Set(ids)].flatMap((id) => {
      const object = id === '' ? null : view.get(kind, id)
      const file = object && parsed(kind, object)
      return file && !(file instanceof ShoalError) ? [file] : []
    })
  const secretIds = routes.map((r) => r.access?.usersId ?? '')
  const configIds = routes.map((r) => r.errorPageId)
  return [...byId('secret', secretIds), ...byId('config', configIds)]
}

const cache = new WeakMap<Secret | Config, GatewayFile | ShoalError>()

function parsed(kind: FileKind, object: Secret | Config): GatewayFile | ShoalError {
  let file = cache.get(object)
  try {
    file ??= parse(kind, object)
  } catch (caught) {
    file = ShoalError.from(caught)
  }
  cache.set(object, file)
  return file
}

function parse(kind: FileKind, { id, spec }: Secret | Config): GatewayFile {
  if (spec && 'driver' in spec && spec.driver) throw invalid('badFile', 'its data is kept by a driver')
  if (spec?.templating) throw invalid('badFile', 'it is a template: create it without a template driver')
  const data = spec?.data ?? new Uint8Array()
  return GatewayFile.create(kind === 'secret' ? { id, users: parseHtpasswd(data) } : { id, page: parsePage(data) })
}

function parsePage(data: Uint8Array): string {
  const page = strictFileText(data, 'page')
  if (page === '' || page.includes('\0')) throw invalid('badFile', 'it is empty, or not text: use an HTML file')
  const bytes = Buffer.byteLength(page)
  if (bytes > ERROR_PAGE_BYTES_MAX)
    throw invalid('badFile', `it has ${bytes} bytes: an error page can have at most ${ERROR_PAGE_BYTES_MAX}`)
  return page
}
