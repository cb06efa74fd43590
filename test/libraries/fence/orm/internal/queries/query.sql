-- name: Left :one
SELECT n FROM stock WHERE id = $1;

-- name: SetLeft :exec
UPDATE stock SET n = $2 WHERE id = $1;
