// A swarm with the WireGuard data path and no service: what `status` and the doctor say about NAT and blocked UDP.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { LabCommand } from '../lab/support.js'
import { requireProgram } from '../support/skip.js'
import { clock, Lab, until } from './support.js'
import { shoal } from './updates.js'

const FILE = `subnet: 10.97.25
data-path: wireguard
hosts:
  m1: {}
  desk: { site: office }
  laptop: { site: home }
sites:
  office: { nat: true }
  home: { nat: true }
`

requireProgram('wireguard-go')
const command = new LabCommand('stunnel', '10.97.25')
try {
  writeFileSync(join(command.dir, 'lab.yaml'), FILE)
  await command.ok('up', '--file', 'lab.yaml')
  const m1 = Lab.open(command.name, clock).host('m1')
  const shows = (pattern: RegExp, ...args: string[]): Promise<boolean> =>
    until(`${args.join(' ')} shows ${pattern}`, 120, async () => {
      const { stdout } = await shoal(m1, ...args)
      if (!pattern.test(stdout)) throw new Error(stdout)
      console.log(stdout)
      return true
    })

  await shows(
    /node (desk|laptop) cannot exchange overlay traffic with (desk|laptop): they are behind different NATs\n/,
    'status',
  )
  await shows(
    /^(desk|laptop) <-> (desk|laptop): they are behind different NATs: [^\n]* Tailscale\n$/,
    'network',
    'doctor',
  )

  const rules = 'type filter hook prerouting priority -500;\nudp dport { 4790, 4791 } drop'
  await loadNetNative().netNft(netnsPath(m1.netns), `table inet blocked {\nchain c {\n${rules}\n}\n}`)
  await shows(/no overlay traffic passes between 3 nodes \(desk, laptop, m1\) on UDP port 4790/, 'status')
  await shows(/: desk is behind NAT, .*; open UDP port 4790 on m1 for any source address/, 'network', 'doctor')
} finally {
  await command.close()
}
