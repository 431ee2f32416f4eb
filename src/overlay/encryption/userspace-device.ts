// wireguard-go, by its socket (https://www.wireguard.com/xplatform/).
import { spawn } from 'node:child_process'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { getSystemErrorMessage } from 'node:util'
import { joinHostPort } from '../../common/host-port.js'
import { unavailable } from '../../common/index.js'
import type { DeviceState, DeviceUpdate, PeerConfig, WireGuardDevice } from './wireguard-device.js'

/** How long wireguard-go may take to start or to answer, in ms. */
const TIMEOUT_MS = 20_000

/** The socket of an interface's process. It exists until that has closed its UDP port. */
export const socketPathOf = (name: string): string => `/var/run/wireguard/${name}.sock`

/** An interface of wireguard-go. */
export class UserspaceDevice implements WireGuardDevice {
  constructor(private readonly socketPath: string) {}

  async read(): Promise<DeviceState> {
    const [own = '', ...peers] = (await this.#request(['get=1'])).split(/^public_key=/m)
    return {
      listenPort: Number(/^listen_port=(\d+)$/m.exec(own)?.[1] ?? 0),
      peers: peers.map((lines) => ({
        publicKey: Buffer.from(lines.slice(0, 64), 'hex').toString('base64'),
        hasHandshake: /^last_handshake_time_sec=[1-9]/m.test(lines),
      })),
    }
  }

  async update({ privateKey, listenPort, removedKeys, peers }: DeviceUpdate): Promise<void> {
    await this.#request([
      'set=1',
      `private_key=${hex(privateKey)}`,
      ...(listenPort === null ? [] : [`listen_port=${listenPort}`]),
      ...removedKeys.flatMap((key) => [`public_key=${hex(key)}`, 'remove=true']),
      ...peers.flatMap(peerLines),
    ])
  }

  async #request(lines: readonly string[]): Promise<string> {
    const socket = connect(this.socketPath)
    socket.setTimeout(TIMEOUT_MS, () => socket.destroy(unavailable('tunnel', 'wireguard-go does not answer')))
    socket.end(`${lines.join('\n')}\n\n`)
    const response = await text(socket)
    const errno = /^errno=-?(\d+)$/m.exec(response)?.[1]
    if (errno === '0') return response
    const cause = errno ? getSystemErrorMessage(-Number(errno)) : 'it has closed the connection'
    throw unavailable('tunnel', `failed to configure wireguard-go: ${cause}`)
  }
}

const hex = (key: string): string => Buffer.from(key, 'base64').toString('hex')

const peerLines = ({ publicKey, allowedIp, endpoint, keepaliveS }: PeerConfig): string[] => [
  `public_key=${hex(publicKey)}`,
  ...(endpoint ? [`endpoint=${joinHostPort(endpoint)}`] : []),
  `persistent_keepalive_interval=${keepaliveS}`,
  'replace_allowed_ips=true',
  ...(allowedIp ? [`allowed_ip=${allowedIp}/32`] : []),
]

/** Creates an interface. Its process continues in the background, and ends with it. @throws unavailable `tunnel` */
export function startWireGuardGo(program: string, name: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, [name], { stdio: ['ignore', 'ignore', 'pipe'], timeout: TIMEOUT_MS })
    let stderr = ''
    child.stderr.on('data', (chunk) => {
      stderr += chunk
    })
    child.on('error', reject)
    // It keeps its standard error open in the background. After a failure, the whole message is waited for.
    child.on('exit', (code) => code === 0 && resolve())
    child.on('close', (code) =>
      reject(unavailable('tunnel', `wireguard-go ${name}: ${stderr.trim() || `exit status ${code}`}`)),
    )
  })
}
