// Refuses imports from a room of src/ that the importing room's tsconfig.json does not name. The compiler alone lets them pass
// where a room that is named names that one too.
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const filesOf = (dir) => readdirSync(dir, { recursive: true, encoding: 'utf8' }).map((f) => join(dir, f))
const all = filesOf('src')
/** The innermost first: raft/core is a room within a room. */
const rooms = all
  .filter((f) => f.endsWith('/tsconfig.json'))
  .map(dirname)
  .sort((a, b) => b.length - a.length)
const capacityOf = (path) => rooms.find((room) => path.startsWith(`${room}/`))
const allowed = new Map(
  rooms.map((room) => {
    const { references = [] } = JSON.parse(readFileSync(join(room, 'tsconfig.json'), 'utf8'))
    return [room, new Set([room, ...references.map((r) => join(room, r.path))])]
  }),
)

const wrong = []
for (const file of all.filter((f) => /\.c?ts$/.test(f))) {
  const room = capacityOf(file)
  for (const [, path] of readFileSync(file, 'utf8').matchAll(/\b(?:from|import)[\s(]*'(\.{1,2}\/[^']+)'/g)) {
    const from = capacityOf(join(dirname(file), path))
    if (!allowed.get(room)?.has(from))
      wrong.push(`${file} imports ${path}: ${room}/tsconfig.json does not name ${from}`)
  }
}
if (wrong.length > 0) console.error(wrong.join('\n'))
process.exit(wrong.length > 0 ? 1 : 0)
