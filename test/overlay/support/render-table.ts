import { element, type SetModel, type TableModel } from '../../../src/overlay/firewall/table-model.js'

/** The whole table as a script for the program nft, which replaces it in one transaction. */
export function renderTable(m: TableModel): string {
  const out = [`table ${m.family} ${m.name}`, `delete table ${m.family} ${m.name}`, `table ${m.family} ${m.name} {`]
  for (const [name, s] of Object.entries(m.sets)) out.push(setLine(name, s))
  for (const [name, lines] of Object.entries(m.chains))
    out.push(`  chain ${name} {`, ...lines.map((l) => `    ${l}`), '  }')
  out.push('}')
  return `${out.join('\n')}\n`
}

const setLine = (name: string, s: SetModel): string => {
  const elements = s.elements.size === 0 ? '' : ` elements = { ${[...s.elements].map(element).join(', ')} };`
  return `  ${s.kind} ${name} { ${s.spec}${elements} }`
}
