// Recognizes the well-known ports of protocols that no domain can serve. Pure.
import { storeOfPort } from './data-stores.js'

const PROTOCOLS: Readonly<Record<string, readonly number[]>> = {
  FTP: [20, 21],
  SSH: [22, 2222],
  mail: [25, 110, 143, 465, 587, 993, 995, 1025, 4190],
  DNS: [53, 853],
  LDAP: [389, 636],
  HTTPS: [443, 8443],
  MQTT: [1883, 8883],
  RTMP: [1935],
  'STUN and TURN': [3478, 5349],
  SIP: [5060, 5061],
  XMPP: [5222, 5269],
  BitTorrent: [6881, 51413],
  WireGuard: [51820],
}

/** Returns what a container's port is usually for, such as "SSH"; "" if it is unknown or plain HTTP. */
export const purposeOfPort = (port: number): string =>
  storeOfPort(port)?.name ?? Object.keys(PROTOCOLS).find((name) => PROTOCOLS[name]!.includes(port)) ?? ''
