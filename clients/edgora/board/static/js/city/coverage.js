// A server's coverage: the part of the picture to which no other server is nearer (its Voronoi cell).

// Return the corners of the cell around `site`. All points are the picture's; `scale` has its points per metre.
export function coverageOf(site, sites, { width, height }, scale) {
  const squared = (a, b) => ((a.x - b.x) / scale.x) ** 2 + ((a.y - b.y) / scale.y) ** 2;
  let corners = [{ x: 0, y: 0 }, { x: width, y: 0 }, { x: width, y: height }, { x: 0, y: height }];
  for (const other of sites) {
    const lead = (point) => squared(point, other) - squared(point, site); // linear in the point
    corners = corners.flatMap((from, index, all) => {
      const to = all[(index + 1) % all.length];
      const [a, b] = [lead(from), lead(to)];
      const crossing = { x: from.x + ((to.x - from.x) * a) / (a - b), y: from.y + ((to.y - from.y) * a) / (a - b) };
      return [...(a >= 0 ? [from] : []), ...(a * b < 0 ? [crossing] : [])];
    });
  }
  return corners;
}
