// Measures the link between two hosts of a lab, with sockets that are opened in their network namespaces.
import { createSocket, type Socket as UdpSocket } from 'node:dgram'
import { systemClock } from '../../src/common/index.js'
import type { LabHost } from '../../src/lab/index.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { native } from '../../src/lab/native.js'
import { run } from '../support/run.js'

async function udpSocket(host: LabHost): Promise<UdpSocket> {
  const fd = await native().netSocket(netnsPath(host.netns), { protocol: 'udp', address: host.address, port: 0 })
  return createSocket('udp4').bind({ fd })
}

/** Sends `count` datagrams in IP packets of `packetBytes`, and returns how many arrive. */
export async function delivered(from: LabHost, to: LabHost, count: number, packetBytes = 100): Promise<number> {
  const [sender, receiver] = [await udpSocket(from), await udpSocket(to)]
  let received = 0
  receiver.on('message', () => received++)
  const payload = Buffer.alloc(packetBytes - 28)
  for (let i = 0; i < count; i++) {
    await new Promise((sent) => sender.send(payload, receiver.address().port, to.address, sent))
    // The receiver reads between bursts, so that its buffer loses nothing.
    if (i % 16 === 0) await new Promise((read) => setImmediate(read))
  }
  for (let before = -1; before !== received;) {
    before = received
    await systemClock.sleep(100)
    // If this process has waited for the CPU, the timer fires before the socket is read.
    await new Promise((read) => setImmediate(read))
  }
  sender.close()
  receiver.close()
  return received
}

/** Receives one connection, and prints its median rate. */
const RATE = `
const address = process.argv[1]
require('node:net').createServer((connection) => {
  const samples = []
  connection.on('data', () => samples.push([performance.now(), connection.bytesRead])).on('end', () => {
    const rates = []
    let [since, bytes] = samples[0]
    for (const [at, total] of samples) {
      if (at - since < 200) continue
      rates.push(((total - bytes) * 8000) / (at - since))
      ;[since, bytes] = [at, total]
    }
    console.log(rates.sort((a, b) => a - b)[rates.length >> 1])
    process.exit()
  })
}).listen(7000, address)`

/** The median goodput of a TCP transfer over intervals of 200 ms, in bits per second. A pause of the machine spoils few of them. */
export async function bitsPerSecond(from: LabHost, to: LabHost, bytes: number): Promise<number> {
  const inHost = (host: LabHost, script: string) =>
    run('nsenter', [`--net=${netnsPath(host.netns)}`, process.execPath, '-e', script, to.address], { timeout: 120_000 })
  const send = `const send = () => require('node:net').connect(7000, process.argv[1], function () { this.end(Buffer.alloc(${bytes})) })
    .on('error', () => setTimeout(send, 100)); send()`
  const [receiver] = await Promise.all([inHost(to, RATE), inHost(from, send)])
  return Number(receiver.stdout)
}
