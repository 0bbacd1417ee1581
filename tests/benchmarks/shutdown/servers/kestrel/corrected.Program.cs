var builder = WebApplication.CreateBuilder(args);
builder.Logging.AddFilter("Microsoft.AspNetCore", LogLevel.Warning);
var app = builder.Build();

app.MapGet("/", (CancellationToken requestAborted) => Query(20, requestAborted));
app.MapGet("/instant", () => "ok\n");
app.MapGet("/slow", (CancellationToken requestAborted) => Query(4000, requestAborted));
app.MapGet("/health", () => "ok\n");
app.Run();

static async Task<string> Query(int milliseconds, CancellationToken cancellation)
{
    await Task.Delay(milliseconds, cancellation);
    return "ok\n";
}
