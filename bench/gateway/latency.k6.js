// The script with which k6 measures a proxy for bench/gateway.mjs. It prints the times in ms, as JSON.
// Requests begin at a fixed rate, whether or not the earlier ones have been answered. If all connections are busy, k6 drops a request.
import exec from 'k6/execution'
import http from 'k6/http'
import { Counter, Trend } from 'k6/metrics'

const { NAME, ADDRESS, PORT, RATE, HANDSHAKE_RATE, CONNECTIONS, SECONDS } = __ENV
const TARGET = `https://${NAME}:${PORT}/`
const HANDSHAKE_SECONDS = 2
const atRate = (rate, seconds) => ({
  executor: 'constant-arrival-rate',
  rate: Number(rate),
  duration: `${seconds}s`,
  preAllocatedVUs: Number(CONNECTIONS),
})

// The scenarios must not overlap, or k6 adds virtual users that have no connection yet.
export const options = {
  hosts: { [NAME]: ADDRESS },
  insecureSkipTLSVerify: true,
  discardResponseBodies: true,
  summaryTrendStats: ['med', 'p(99)', 'count'],
  scenarios: {
    handshakes: { ...atRate(HANDSHAKE_RATE, HANDSHAKE_SECONDS), exec: 'onNewConnection', gracefulStop: '1s' },
    connect: {
      executor: 'per-vu-iterations',
      exec: 'connect',
      vus: Number(CONNECTIONS),
      iterations: 2,
      startTime: `${HANDSHAKE_SECONDS + 1}s`,
      maxDuration: '1s',
      gracefulStop: '0s',
    },
    warm: { ...atRate(RATE, SECONDS), exec: 'onWarmConnection', startTime: `${HANDSHAKE_SECONDS + 2}s` },
  },
}

const handshakes = new Trend('handshakes')
const warm = new Trend('warm')
const reconnects = new Counter('reconnects')

function get(headers) {
  const { status, error, timings } = http.get(TARGET, { headers })
  if (status !== 200) exec.test.abort(`status ${status} ${error}`)
  return timings
}

export function onNewConnection() {
  const { connecting, tls_handshaking, duration } = get({ Connection: 'close' })
  if (tls_handshaking === 0) exec.test.abort('a connection was used again')
  handshakes.add(connecting + tls_handshaking + duration)
}

export function connect() {
  get({})
}

export function onWarmConnection() {
  const { tls_handshaking, duration } = get({})
  reconnects.add(tls_handshaking > 0 ? 1 : 0)
  warm.add(duration)
}

export function handleSummary({ metrics }) {
  const times = (name) => {
    const { med, 'p(99)': p99, count } = metrics[name].values
    return { p50: med, p99, count }
  }
  const [dropped, reconnects] = ['dropped_iterations', 'reconnects'].map((name) => metrics[name]?.values.count ?? 0)
  return { stdout: JSON.stringify({ warm: times('warm'), handshakes: times('handshakes'), dropped, reconnects }) }
}
