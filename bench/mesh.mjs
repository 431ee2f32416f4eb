// npm run bench -- mesh [PAIRS]: one TCP stream through the routing mesh; ours and, where the kernel has IPVS, dockerd's in turn.
import { header } from './lib.mjs'
import { mesh } from './network/engines.mjs'
import { end } from './network/traffic.mjs'

const pairs = Number(process.argv[2] ?? 12)
header(`the routing mesh, ${pairs} pairs in turn; the ratio with its 95 % confidence interval`)
try {
  await mesh(pairs)
} finally {
  await end()
}
