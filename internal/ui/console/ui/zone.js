// Tells the server the browser's time zone, in which it writes times. The first page is fetched again, before anything of it is seen.
{
  const zone = encodeURIComponent(Intl.DateTimeFormat().resolvedOptions().timeZone || "UTC");
  if (!document.cookie.split("; ").includes("chronik_zone=" + zone)) {
    document.cookie = "chronik_zone=" + zone + "; path=/; max-age=31536000; samesite=lax";
    if (zone !== "UTC" && document.cookie.includes("chronik_zone=" + zone)) location.reload();
  }
}
