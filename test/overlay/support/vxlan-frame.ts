import { macOf } from '../../../src/overlay/ip.js'

const macBytes = (address: string): number[] =>
  macOf(address)
    .split(':')
    .map((x) => Number.parseInt(x, 16))

/** The sum of an IPv4 header as it must stand in it. */
function checksum(header: Buffer): number {
  let sum = 0
  for (let i = 0; i < header.length; i += 2) sum += header.readUInt16BE(i)
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16)
  return ~sum & 0xffff
}

/** A datagram between two endpoints of an overlay network, packed as a node would send it. */
export function vxlanFrame(o: {
  readonly vni: number
  readonly from: string
  readonly to: string
  readonly port: number
  readonly text: string
}): Buffer {
  const text = Buffer.from(o.text)
  const vxlan = Buffer.from([8, 0, 0, 0, o.vni >> 16, (o.vni >> 8) & 255, o.vni & 255, 0])
  const ethernet = Buffer.from([...macBytes(o.to), ...macBytes(o.from), 8, 0])
  const ip = Buffer.alloc(20)
  ip.set([0x45, 0, 0, 0, 0, 0, 0, 0, 64, 17])
  ip.writeUInt16BE(28 + text.length, 2)
  ip.set([...o.from.split('.'), ...o.to.split('.')].map(Number), 12)
  ip.writeUInt16BE(checksum(ip), 10)
  const udp = Buffer.alloc(8) // a checksum of 0: there is none
  udp.writeUInt16BE(7, 0)
  udp.writeUInt16BE(o.port, 2)
  udp.writeUInt16BE(8 + text.length, 4)
  return Buffer.concat([vxlan, ethernet, ip, udp, text])
}
