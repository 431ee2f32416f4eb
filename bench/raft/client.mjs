// The client that loads both Shoal and etcd: gRPC calls over node:http2, with mutual TLS.
import { connect } from 'node:http2'
import { setTimeout as sleep } from 'node:timers/promises'
import { rateOf } from './rate.mjs'

const CONNECTIONS_MAX = 4

/** The server's certificate is verified against `ca`, but not its name: a Shoal node's has no address. */
export function dial(address, { key, cert, ca }) {
  const session = connect(`https://${address}`, { key, cert, ca, checkServerIdentity: () => undefined })
  session.setMaxListeners(0)
  // Its calls fail too.
  session.on('error', () => {})
  return session
}

export function call(session, path, message) {
  return new Promise((resolve, reject) => {
    const head = Buffer.alloc(5)
    head.writeUInt32BE(message.length, 1)
    const s = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' })
    const body = []
    let status = null
    const seen = (h) => {
      if (h['grpc-status'] !== undefined) status = `${h['grpc-status']} ${h['grpc-message'] ?? ''}`
    }
    s.on('response', seen)
    s.on('trailers', seen)
    s.on('data', (d) => body.push(d))
    s.on('error', reject)
    s.on('close', () =>
      status?.startsWith('0')
        ? resolve(Buffer.concat(body).subarray(5))
        : reject(new Error(`${path}: grpc-status ${status}`)),
    )
    s.end(Buffer.concat([head, message]))
  })
}

/** A closed loop of `clients` calls. `message(n)` makes the nth request. */
export async function load({ address, identity, path, message, clients, warmupMs, ms }) {
  const sessions = Array.from({ length: Math.min(clients, CONNECTIONS_MAX) }, () => dial(address, identity))
  const latencies = []
  let measuring = false
  let stopping = false
  let sequence = 0
  const lane = async (n) => {
    while (!stopping) {
      const at = performance.now()
      await call(sessions[n % sessions.length], path, message(sequence++))
      if (measuring) latencies.push(performance.now() - at)
    }
  }
  const lanes = Promise.all(Array.from({ length: clients }, (_, n) => lane(n)))
  await Promise.race([lanes, sleep(warmupMs)])
  const begun = performance.now()
  measuring = true
  await Promise.race([lanes, sleep(ms)])
  measuring = false
  const seconds = (performance.now() - begun) / 1000
  stopping = true
  await lanes
  for (const s of sessions) s.close()
  return rateOf(latencies, seconds)
}
