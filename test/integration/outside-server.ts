// outside-server.js ADDRESS: a TCP server and a DNS server for a lab's network. It prints its TCP port, and then what it hears.
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'

const address = process.argv[2]!
const tcp = createServer((socket) =>
  socket
    .on('error', () => {})
    .once('data', (data) => {
      console.log(String(data).trim())
      socket.end()
    }),
)
const dns = createSocket('udp4', (query, from) => {
  const [name] = /(udp|dns)-[a-z]+/.exec(query.toString('latin1')) ?? []
  if (name) console.log(name)
  // The same message as a response with NXDOMAIN.
  dns.send(Buffer.concat([query.subarray(0, 2), Buffer.from([0x81, 0x83]), query.subarray(4)]), from.port, from.address)
})
await Promise.all([once(tcp.listen(0, address), 'listening'), once(dns.bind(53, address), 'listening')])
console.log((tcp.address() as AddressInfo).port)
