import { createSocket, type Socket } from 'node:dgram'
import { existsSync } from 'node:fs'
import { connect, isIPv6 } from 'node:net'
import type { Clock } from '../../../common/clock.js'
import { PROBE_TIMEOUT_MS } from '../options.js'

const [REQUEST, REPLY] = ['shoal-migrate-probe', 'shoal-migrate-reply']
const RESEND_MS = 250
/** A userland proxy accepts a connection, and closes it within this time if no task does, in ms. */
const PROXY_CLOSE_MS = 150

export function probeTcp(clock: Clock, host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port })
    const end = (isOpen: boolean): void => {
      timer.cancel()
      socket.destroy()
      resolve(isOpen)
    }
    let timer = clock.after(PROBE_TIMEOUT_MS, () => end(false))
    socket.once('connect', () => {
      timer.cancel()
      timer = clock.after(PROXY_CLOSE_MS, () => end(true))
    })
    socket.once('data', () => end(true))
    socket.once('end', () => end(false))
    socket.on('error', () => end(false))
  })
}

/** Answers `probeUdp` until the socket is closed. */
export function answerUdp(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    // An IPv6 socket takes both families.
    const socket = createSocket(existsSync('/proc/sys/net/ipv6') ? 'udp6' : 'udp4')
    socket.on('message', (message, from) => {
      if (message.toString() === REQUEST) socket.send(REPLY, from.port, from.address, () => {})
    })
    socket.on('error', reject).bind(port, () => resolve(socket))
  })
}

export function probeUdp(clock: Clock, address: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    const send = (): void => socket.send(REQUEST, port, address, () => {})
    const timers = [clock.every(RESEND_MS, send), clock.after(2 * PROBE_TIMEOUT_MS, () => end(false))]
    const end = (isOpen: boolean): void => {
      for (const timer of timers) timer.cancel()
      socket.removeAllListeners('message').close()
      resolve(isOpen)
    }
    socket.on('message', (message) => message.toString() === REPLY && end(true))
    send()
  })
}
