// The parts of HAProxy's configuration that set the response headers of `shoal.domain.headers`. Pure.
import { HSTS, NATIVE_HEADERS } from '../../common/rules/route-options.js'
import { routeField } from './haproxy-maps.js'
import { HEADERS_MAP } from './haproxy-option-maps.js'

export const HEADERS_FILE = 'headers.lua'

/** Adds the action `lua.set_headers`. HAProxy's own rules take no header name from a map. */
export const HEADERS_SCRIPT = `-- Written by shoald. Changes are overwritten.
core.register_action("set_headers", { "http-res" }, function(txn)
  for name, value in txn:get_var("txn.headers"):gmatch("([^:\\n]+):([^\\n]*)") do
    txn.http:res_del_header(name)
    if value ~= "" then txn.http:res_add_header(name, value) end
  end
end)
`

const variableOf = (header: string): string => `txn.${header.replaceAll('-', '_')}`

/** The frontend's rules that look up the headers of the request's route. */
export const FIND_HEADERS_RULES: readonly string[] = [
  `http-request set-var(txn.headers_id) ${routeField('headers')} unless { ${routeField('headers')} -m str none }`,
  'acl has_headers var(txn.headers_id) -m found',
  `http-request set-var(txn.headers) var(txn.headers_id),map_str(${HEADERS_MAP}),b64dec if has_headers`,
  ...NATIVE_HEADERS.map((name) => {
    // RFC 6797, 7.2: HSTS is not sent by plain HTTP.
    const condition = name === HSTS ? 'has_headers { ssl_fc } || has_headers forwarded_https' : 'has_headers'
    return `http-request set-var(${variableOf(name)}) var(txn.headers_id),concat(:${name}),map_str(${HEADERS_MAP}),b64dec if ${condition}`
  }),
]

/** The frontend's rules that set them. They follow all rules that read a task's headers. */
export const SET_HEADERS_RULES: readonly string[] = [
  '.if feature(LUA)',
  'http-response lua.set_headers if { var(txn.headers) -m found }',
  '.endif',
  ...NATIVE_HEADERS.map(
    (name) =>
      `http-after-response set-header ${name} %[var(${variableOf(name)})] if { var(${variableOf(name)}) -m found }`,
  ),
]
