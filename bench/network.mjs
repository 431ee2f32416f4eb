// npm run bench -- network [paths|bridge|names|services|tables|node] [PAIRS]: what a packet, a connection and a name cost on each way, ours, by hand and
// dockerd's in turn; and what a node's daemon needs for a large network. Without a part all of them.

import { header } from './lib.mjs'
import { bridges, names, paths } from './network/engines.mjs'
import { node, services, tables } from './network/large.mjs'
import { end } from './network/traffic.mjs'

const PARTS = { paths, bridge: bridges, names, services, tables, node }
const [part, pairs] = process.argv.slice(2)
const named = part !== undefined && Number.isNaN(Number(part))
if (named && !PARTS[part]) {
  console.error(`no part "${part}": ${Object.keys(PARTS).join(', ')}`)
  process.exit(1)
}
const count = Number((named ? pairs : part) ?? 20)
if (!(count >= 2)) throw new Error('give at least 2 pairs')
header(`networks, ${count} pairs in turn; ratios with the interval of 95 % certainty`)
try {
  for (const [name, run] of Object.entries(PARTS)) if (!named || name === part) await run(count)
} finally {
  await end()
}
