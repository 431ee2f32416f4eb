import test from 'ava'
import { KeyedMutex, nullLogger } from '../../../src/common/index.js'
import type { OverlayContext } from '../../../src/overlay/context.js'
import type { PortPublication } from '../../../src/overlay/contract.js'
import { HostFirewall } from '../../../src/overlay/firewall/host-firewall.js'
import type { PortReservations } from '../../../src/overlay/firewall/port-reservations.js'
import { IngressMesh } from '../../../src/overlay/ingress/mesh.js'
import type { MeshPort } from '../../../src/overlay/ingress/mesh-rules.js'
import { overlayOptions } from '../../../src/overlay/options.js'

const port = (publishedPort: number): MeshPort => ({
  service: `s${publishedPort}`,
  protocol: 'tcp',
  publishedPort,
  targetPort: 80,
  backends: ['10.0.0.5'],
})

test('the host closes an IPv6 port of the mesh that goes, also if the ones beside it stay', async (t) => {
  const texts: string[] = []
  const native = { netNft: async (_: null, text: string) => void texts.push(text) }
  const options = { ...overlayOptions({ root: '', runDir: '' }), relay: 'relay' }
  const ctx = { options, native, log: nullLogger, locks: new KeyedMutex(), kernelIpv6: true }
  const reservations = {
    reserve: async (_: string, [p]: PortPublication[]) => [p],
    onRelease() {},
    release() {},
    descriptor: () => null,
  }
  const firewall = new HostFirewall(ctx as unknown as OverlayContext)
  const mesh = new IngressMesh(ctx as unknown as OverlayContext, reservations as unknown as PortReservations, firewall)
  await mesh.syncPorts([8080, 8081, 8082].map(port), [], [])
  t.regex(texts.join('\n'), /relay-tcp6 .*8080-8082/)
  texts.length = 0
  await mesh.syncPorts([8081, 8082].map(port), [], [])
  t.regex(
    texts.join('\n'),
    /delete element inet shoal relay-tcp6 \{ 8080-8082 \}\nadd element inet shoal relay-tcp6 \{ 8081-8082 \}/,
  )
})
