/** The files that the Finder and Windows put beside a user's own. WSL shows the colon of a stream's name as U+F03A. */
const DESKTOP_FILE =
  /^(\.DS_Store|\._.*|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini|.*[:\uf03a]Zone\.Identifier)$/is

/** Whether the last component of a path is the name of such a file. A deploy neither sends nor compares them. */
export const isDesktopFile = (path: string): boolean => DESKTOP_FILE.test(path.slice(path.lastIndexOf('/') + 1))
