// The TCP sockets of a task.
import { readFile } from 'node:fs/promises'
import { endianness } from 'node:os'
import type { Task } from '#proto'
import { procDirectory } from '../../runtime/index.js'

/**
 * The TCP states that count as open: ESTABLISHED, SYN_RECV, and FIN_WAIT1, in which the end of a response may not have
 * been sent yet.
 */
const OPEN_STATES = new Set(['01', '03', '04'])
const LISTEN_STATE = '0A'

/** Returns a task's address on the gateway network, or undefined if the task has no domain. */
export const gatewayAddressOf = (task: Task): string | undefined =>
  task.networks.find((n) => n.network?.spec?.gateway)?.addresses[0]?.split('/')[0]

/** The list of TCP sockets in the network namespace of a process; "" if it has exited. */
export async function readSockets(pid: number): Promise<string> {
  const directory = procDirectory(pid)
  const read = (file: string): Promise<string> => readFile(`${directory}/net/${file}`, 'utf8').catch(() => '')
  return (await read('tcp')) + (await read('tcp6'))
}

/** Returns the paths of the listening Unix sockets in a process's network namespace. @throws if the process has ended */
export const readUnixListeners = async (pid: number): Promise<string[]> =>
  unixListeners(await readFile(`/proc/${pid}/net/unix`, 'utf8'))

/** Returns the paths of the sockets in a list such as /proc/net/unix that have the flag __SO_ACCEPTCON. Pure. */
export const unixListeners = (list: string): string[] =>
  [...list.matchAll(/^\S+ \S+ \S+ 00010000 \S+ \S+ +\d+ ([^@\n].*)$/gm)].map((match) => match[1]!)

/** Whether the list has an open connection from another host to the IPv4 address. Pure. */
export function hasConnections(list: string, address: string): boolean {
  const own = listedForm(address)
  return parse(list).some((s) => OPEN_STATES.has(s.state) && s.local.includes(own) && !s.remote.includes(own))
}

/** The ports of the list's sockets that listen on the IPv4 address, or on all addresses. Pure. */
export function listeningPorts(list: string, address: string): number[] {
  const own = listedForm(address)
  return parse(list)
    .filter((s) => s.state === LISTEN_STATE && (s.local.includes(own) || /^0+:/.test(s.local)))
    .map((s) => Number.parseInt(s.local.split(':')[1]!, 16))
}

/** The ports of the list's sockets that listen on another address than loopback, sorted. Shoal's resolver is on loopback. Pure. */
export function reachablePorts(list: string): number[] {
  const ports = parse(list).flatMap(({ state, local }) => {
    const [address = '', port = ''] = local.split(':')
    return state === LISTEN_STATE && !isLoopback(address) ? Number.parseInt(port, 16) : []
  })
  return [...new Set(ports)].sort((a, b) => a - b)
}

/** The list's sockets that listen on loopback, such as "127.0.0.1:80" and "[::1]:80". Pure. */
export const loopbackSockets = (list: string): string[] =>
  parse(list).flatMap(({ state, local }) => {
    const [address = '', port = ''] = local.split(':')
    if (state !== LISTEN_STATE || !isLoopback(address)) return []
    const bytes = Buffer.from(address, 'hex')
    const last = (endianness() === 'LE' ? bytes.swap32() : bytes).subarray(-4)
    return `${last[0] === 127 ? last.join('.') : '[::1]'}:${Number.parseInt(port, 16)}`
  })

/** Whether a listed address is in 127.0.0.0/8, also mapped to IPv6, or is ::1. The list has 32-bit words in the host's byte order. */
function isLoopback(listed: string): boolean {
  const bytes = Buffer.from(listed, 'hex')
  return /^(7f.{6}|0{20}ffff7f.{6}|0{31}1)$/.test((endianness() === 'LE' ? bytes.swap32() : bytes).toString('hex'))
}

function listedForm(address: string): string {
  const bytes = Buffer.from(address.split('.').map(Number))
  return `${(endianness() === 'LE' ? bytes.reverse() : bytes).toString('hex').toUpperCase()}:`
}

const parse = (list: string): { local: string; remote: string; state: string }[] =>
  list.split('\n').map((line) => {
    const [, local = '', remote = '', state = ''] = line.trim().split(/\s+/)
    return { local, remote, state }
  })
