// The lookup tables with the texts of labels: response headers, and the targets of redirects. Pure.
//
// The texts are in base64: in a command of HAProxy, a space ends the value and a semicolon begins another command. Each key
// is a digest of its content, so a route changes from one to the next in one step.
import { hash } from 'node:crypto'
import type { ResponseHeader } from '#proto'
import { isNativeHeader } from '../../common/rules/route-options.js'
import type { Redirect } from './proxy-state.js'

export const HEADERS_MAP = 'headers.map'
export const TARGETS_MAP = 'targets.map'

/** The fields of a value in `TARGETS_MAP`, separated by colons. */
export const TARGET_FIELDS = ['source', 'url', 'base', 'query', 'queryPrefix', 'fragment'] as const

/** Returns the key for some content. */
export const contentId = (content: unknown): string => hash('sha256', JSON.stringify(content)).slice(0, 20)

const base64 = (text: string): string => Buffer.from(text).toString('base64')

/** Returns the entries of `HEADERS_MAP` for a route: ID:NAME for each native header, and ID for the lines of all others. */
export function headerEntries(headers: readonly ResponseHeader[]): [string, string][] {
  const id = contentId(headers)
  const native = headers.filter(isNativeHeader)
  const lines = headers.filter((header) => !native.includes(header)).map(({ name, value }) => `${name}:${value}`)
  const entries = native.map(({ name, value }): [string, string] => [`${id}:${name}`, base64(value)])
  return lines.length > 0 ? [...entries, [id, base64(lines.join('\n'))]] : entries
}

/** Returns the entry of `TARGETS_MAP` for a redirect that has a URL. */
export function targetEntry({ domain, path, url }: Redirect): [string, string] {
  const { origin, pathname, search, hash: fragment } = new URL(url)
  const fields = {
    source: domain + path,
    url: origin + pathname,
    // What the rest of the request's path is appended to.
    base: origin + pathname.replace(/\/$/, ''),
    query: search,
    // What the request's query is appended to.
    queryPrefix: search === '' ? '?' : `${search}&`,
    fragment,
  }
  return [contentId(fields), TARGET_FIELDS.map((name) => base64(fields[name])).join(':')]
}
