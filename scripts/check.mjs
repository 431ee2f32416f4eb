// Types, lint, import directions and cycles. The project references in each package's tsconfig.json define the import
// directions; check-imports.mjs also rejects transitive imports. src/raft/core is kept pure by its empty `types`.
import { spawnSync } from 'node:child_process'

const steps = [
  ['imported packages are declared', ['scripts/check-imports.mjs']],
  ['types and import directions', ['node_modules/typescript/bin/tsc', '-b']],
  ["functions of the dashboard's browsers", ['scripts/check-browsers.mjs']],
  [
    'lint and import cycles',
    [
      'node_modules/@biomejs/biome/bin/biome',
      'check',
      '--diagnostic-level=warn',
      'src',
      'test',
      'scripts',
      'bench',
      'certs',
      'examples',
    ],
  ],
  [
    'floating promises, and functions that Node.js lacks',
    ['node_modules/oxlint/bin/oxlint', '--type-aware', 'src', 'test'],
  ],
]
let failed = 0
for (const [name, args] of steps) {
  const r = spawnSync(process.execPath, args, { stdio: 'inherit' })
  console.log(`${r.status === 0 ? 'ok' : 'FAILED'}: ${name}`)
  if (r.status !== 0) failed++
}
process.exit(failed ? 1 : 0)
