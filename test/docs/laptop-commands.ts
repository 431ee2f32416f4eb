import { kindOf } from './marks.js'
import { readPage } from './pages.js'

export interface LaptopCommand {
  readonly command: string
  /** The lines of its output that the page shows. */
  readonly lines: readonly string[]
}

/** The commands with which a README installs Shoal on real hosts and deploys a project. It may be that of an earlier release. */
export function laptopCommands(readme: string): LaptopCommand[] {
  return readPage(readme)
    .blocks.filter((block) => kindOf(block) === 'check')
    .flatMap((block) => block.text.split(block.language === 'console' ? /^\$ /m : '\n'))
    .filter((entry) => /^(npm install|shoal) /.test(entry))
    .map((entry) => {
      const [line, ...lines] = entry.trim().split('\n')
      // The READMEs up to 0.8.0 have comments.
      return { command: line!.replace(/ +#.*/, ''), lines: lines.filter((text) => text !== '...') }
    })
}
