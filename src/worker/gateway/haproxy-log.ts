// The parts of HAProxy's configuration that write the access log. `common/rules/access-log.ts` reads its lines. Pure.
import { routeField } from './haproxy-maps.js'

/** A longer write to a pipe may be partial, and the next line, of another stack, would then continue it. */
const LINE_BYTES_MAX = 4000
/** How much of each header is logged. HAProxy keeps 1,024 bytes of the request line, so the stack is never truncated. */
const HEADER_BYTES_MAX = 255

const escaped = (variable: string): string => `var(txn.${variable}),bytes(0,${HEADER_BYTES_MAX}),json`
/** The converter also escapes each slash, which would make URLs hard to read and to search for. */
const quoted = (variable: string): string => String.raw`"%[${escaped(variable)},regsub(\\\\/,/,g)]"`

/** The frontend's rules, which precede all that answer a request. */
export const LOG_RULES: readonly string[] = [
  `log stdout len ${LINE_BYTES_MAX} format raw local0`,
  `log-format '%ci %[${escaped('host')}] "%HM %{+E}HPO %HV" %ST %B %Ta %si %ts %[${routeField('stack')}] ${quoted('referrer')} ${quoted('user_agent')}'`,
  `http-request set-var(txn.referrer) 'req.fhdr(referer),field(1,?#)'`,
  'http-request set-var(txn.user_agent) req.fhdr(user-agent)',
]
