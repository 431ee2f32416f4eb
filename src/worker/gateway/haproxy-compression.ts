// The parts of HAProxy's configuration that compress responses (docs/internals/gateway.md, "Compression"). Pure.
import { COMPRESSION_VERSION_MIN } from '../../common/rules/route-options.js'
import type { Route } from './proxy-state.js'

const DEFAULT_TYPES = 'text/html text/css text/javascript application/javascript application/x-javascript image/svg+xml'
/** Compression makes an ETag weak, and an API's `If-Match` then fails. So these need the label. */
const OTHER_TYPES = [
  'application/json application/ld+json application/manifest+json application/problem+json application/vnd.api+json',
  'application/xml application/atom+xml application/rss+xml application/xhtml+xml text/xml',
  'text/plain text/csv text/markdown',
].join(' ')

const IF_SUPPORTED = `.if feature(LUA) && version_atleast(${COMPRESSION_VERSION_MIN})`

/**
 * The rules of a frontend, which follow WRITE_RULES. They find the requests whose responses stay uncompressed. If another
 * site can send requests with a visitor's credentials, the sizes of compressed responses give away their secrets (BREACH).
 */
export const COMPRESSION_RULES: readonly string[] = [
  IF_SUPPORTED,
  'acl has_encodings req.fhdr(accept-encoding) -m found',
  'acl has_credentials req.fhdr(cookie) -m found',
  'acl has_credentials req.fhdr(authorization) -m found',
  'acl other_origin req.hdr(sec-fetch-site) -m str cross-site same-site',
  'acl write_or_range var(txn.tickets) -m found',
  'acl write_or_range req.fhdr(range) -m found',
  'http-request lua.save_encodings if has_encodings write_or_range || has_encodings other_origin has_credentials',
  '.endif',
]

/**
 * Returns the rules of a route's backend. They have to precede BARRIER_RULES, whose filter gives the request its
 * Accept-Encoding back. In the other order, HAProxy 3.4 would also end a chunked response before its barrier.
 */
export function compressionRules(compression: Route['compression']): string[] {
  const filter = [
    'compression algo gzip',
    `compression type ${DEFAULT_TYPES}${compression === 'all' ? ` ${OTHER_TYPES}` : ''}`,
    'filter compression',
  ]
  return [
    IF_SUPPORTED,
    ...(compression === 'none' ? [] : filter),
    'http-request del-header accept-encoding if { var(txn.has_saved_encodings) -m found }',
    '.endif',
  ]
}
