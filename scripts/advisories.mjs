// npm run advisories: checks the shipped libraries against the npm registry's advisories. It is separate from `npm run
// check`, which is offline and deterministic. It exits with 1 for advisories, and with 2 if it could not ask.
import { spawnSync } from 'node:child_process'

const r = spawnSync('npm', ['audit', '--omit=dev', '--json', '--fetch-retries=0', '--fetch-timeout=30000'], {
  encoding: 'utf8',
  timeout: 120_000,
  maxBuffer: 64 << 20,
})
let report = null
try {
  report = JSON.parse(r.stdout)
} catch {
  // Reported below.
}
if (!report?.vulnerabilities) {
  const why = report?.message ?? r.error?.message ?? r.stderr.trim().split('\n')[0]
  console.log(`advisories: not checked, the registry does not answer: ${why || 'no reason given'}`)
  process.exit(2)
}
const found = Object.values(report.vulnerabilities)
for (const v of found) {
  // A string refers to another package, which has its own entry.
  for (const a of v.via.filter((x) => typeof x === 'object'))
    console.log(`${v.name} ${a.range}: ${a.severity}: ${a.title} (${a.url})`)
  const { fixAvailable: fix } = v
  if (fix)
    console.log(`  ${v.name}: ${typeof fix === 'object' ? `${fix.name} ${fix.version}` : 'npm audit fix'} fixes it`)
}
console.log(
  found.length === 0 ? 'ok: no advisory for what is shipped' : `FAILED: ${found.length} packages with advisories`,
)
process.exit(found.length === 0 ? 0 : 1)
