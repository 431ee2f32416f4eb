// node delay-relay.mjs ROUND_TRIP_MS PORT...: relays TCP connections to these ports on loopback, and delays their data as a
// distant client would see it. It prints its own ports. It has no limit of bandwidth, and does not imitate TCP's slow start.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'

const [roundTripMs, ...targets] = process.argv.slice(2).map(Number)
const OPTIONS = { noDelay: true, allowHalfOpen: true }

/** Copies the data of one direction. Timers of the same length fire in the order of their creation. */
function forward(from, to) {
  const later = (action) => setTimeout(action, roundTripMs / 2)
  from.on('data', (chunk) => later(() => to.write(chunk)))
  from.on('end', () => later(() => to.end()))
  from.on('error', () => to.destroy())
}

async function listen(port) {
  const server = createServer(OPTIONS, (client) => {
    const target = connect({ ...OPTIONS, host: '127.0.0.1', port })
    forward(target, client)
    // The TCP handshake takes one round trip.
    client.on('error', () => target.destroy())
    setTimeout(() => forward(client, target), roundTripMs)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return server.address().port
}

console.log(JSON.stringify(await Promise.all(targets.map(listen))))
