// The parts of HAProxy's configuration that redirect a route to a URL. Pure.
import { routeField } from './haproxy-maps.js'
import { TARGET_FIELDS, TARGETS_MAP } from './haproxy-option-maps.js'

const field = (name: (typeof TARGET_FIELDS)[number]): string =>
  `var(txn.target),field(${TARGET_FIELDS.indexOf(name) + 1},:),b64dec`

/** The frontend's rules for a request whose route is known. The target gets the rest of the path, and the query. */
export const REDIRECT_RULES: readonly string[] = [
  `http-request set-var(txn.target) ${routeField('target')},map_str(${TARGETS_MAP}) unless { ${routeField('target')} -m str none }`,
  'acl has_target var(txn.target) -m found',
  // Before HAProxy 2.9, no converter takes an offset from a variable. So a back-reference removes the route's prefix.
  String.raw`http-request set-var(txn.rest) '${field('source')},concat(|,txn.domain),concat(,txn.path),regsub("^([^|]*)[|]\\1",)' if has_target`,
  `http-request set-var(txn.location) ${field('url')} if has_target`,
  `http-request set-var(txn.location) ${field('base')},concat(,txn.rest) if has_target { var(txn.rest),length gt 1 }`,
  `http-request redirect location %[var(txn.location)]%[${field('queryPrefix')}]%[query]%[${field('fragment')}] code 308 if has_target { query,length gt 0 }`,
  `http-request redirect location %[var(txn.location)]%[${field('query')}]%[${field('fragment')}] code 308 if has_target`,
]
